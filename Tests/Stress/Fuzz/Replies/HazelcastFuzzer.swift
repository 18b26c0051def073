// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastRequestClient
import NIOCore

@testable import HoldfastHazelcast

extension Fuzzer {
    /// A session does the same however its input is split, and each reply can be read as that of any request.
    static let hazelcast = Fuzzer(
        name: "hazelcast",
        words: ["AccessControlException", "SplitBrainProtectionException"],
        seeds: {
            let (begin, end) = (Frame(flags: .beginStructure), Frame(flags: .endStructure))
            let value = Frame.data(SerializedData.byteArray.encode([1, 2, 3]))
            // A count of acknowledgements, the status, a UUID, the serialization version, and 271 partitions.
            let login = message(type: 0x0101, fixed: Array(repeating: 0, count: 19) + [1, 15, 1, 0, 0])
            return [
                message(type: 0x010201, frames: [value]), message(type: 0x010501, fixed: [0, 1]),
                message(type: 0x011D01, frames: [begin, .data(Array(repeating: 1, count: 80)), value, end]),
                message(type: 0x013701, frames: [.data([1, 0, 0, 0, 2, 0, 0, 0]), begin, value, end]),
                message(
                    type: 0,
                    frames: [begin, begin, .data([1, 0, 0, 0]), .text("a.SecurityException"), .text("no")]
                ),
            ].map { login + $0 }
        },
        check: { requireSameInPieces($0, read: effects) }
    )
}

/// The bytes of a reply, which has the layout of a request.
private func message(type: Int32, fixed: [UInt8] = [0], frames: [Frame] = []) -> [UInt8] {
    // A reply lacks the partition of a request, so its fixed part begins in that place.
    var part = ByteBuffer(bytes: fixed + [0, 0, 0])
    let start = part.readInteger(endianness: .little, as: Int32.self) ?? 0
    var buffer = ByteBuffer()
    HazelcastRequest(type: type, fixed: part, frames: frames).encode(number: 1, partition: start, into: &buffer)
    return Array(buffer.readableBytesView)
}

/// What a session does with a stream, until it closes the connection.
private func effects(of pieces: [ArraySlice<UInt8>]) -> [String] {
    var (session, effects) = (HazelcastSession(HazelcastConfiguration(members: [])), [String]())
    let request = MapRequests(name: "map").get(SerializedData.text.encode("key".utf8))
    for piece in pieces {
        for effect in session.receive(ByteBuffer(bytes: piece)) {
            switch effect {
            case .secure, .write, .announce: break
            case .close(let error): return effects + [error.message]
            case .ready:
                var buffer = ByteBuffer()
                session.encode(request, number: 1, into: &buffer)
                effects.append("ready \(Array(buffer.readableBytesView))")
            case .reply(let reply, let number):
                try? reply.check(answers: request)
                _ = (try? reply.boolean(), try? reply.entryView(), try? reply.fetchedKeys())
                _ = try? reply.data().flatMap(SerializedData.byteArray.decode)
                effects.append(
                    "reply \(number) \(reply.frames.map { [[UInt8($0.flags.rawValue >> 8)], $0.bytes ?? []] })"
                )
            }
        }
    }
    return effects
}
