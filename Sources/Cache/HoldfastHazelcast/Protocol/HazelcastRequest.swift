// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import NIOCore

/// A request in version 2.0 of the protocol, which all members from Hazelcast 4.0 on understand.
struct HazelcastRequest: Sendable {
    /// The partition that has to carry out a request.
    enum Target: Sendable {
        case member
        /// That of a serialized key.
        case key([UInt8])
        case partition(Int32)

        /// Returns the number of the partition; -1 for none.
        func partition(of count: Int32) -> Int32 {
            switch self {
            case .member: return -1
            case .partition(let number): return number
            case .key(let key):
                let hash = Int32(bitPattern: PlacementHash.murmur3(key.dropFirst(8), seed: 0x0100_0193))
                return hash == .min ? 0 : abs(hash) % count
            }
        }
    }

    /// The numbers of service and method; that of the reply is one higher.
    let type: Int32
    var target = Target.member
    /// The parameters of a fixed size, and the others.
    var fixed = ByteBuffer()
    var frames: [Frame] = []

    static let ping = HazelcastRequest(type: 0x0B00)

    func encode(number: Int64, partition: Int32, into buffer: inout ByteBuffer) {
        var first = Frame(flags: .wholeMessage)
        first.content.writeMultipleIntegers(self.type, number, partition, endianness: .little)
        first.content.writeImmutableBuffer(self.fixed)
        var frames = [first] + self.frames
        frames[frames.count - 1].flags.insert(.final)
        for frame in frames {
            let length = Int32(Frame.headLength + frame.content.readableBytes)
            buffer.writeMultipleIntegers(length, frame.flags.rawValue, endianness: .little)
            buffer.writeImmutableBuffer(frame.content)
        }
    }
}

/// The parameters of `Client.authentication`.
struct Authentication: Sendable {
    var cluster: String
    var user: String?
    var password: String?
    var uuid: (high: UInt64, low: UInt64) = (.random(in: 0 ... .max), .random(in: 0 ... .max))
    var serializationVersion: UInt8 = 1
    var clientType = "SWF"
    /// The version of Hazelcast whose clients this one behaves like.
    var clientVersion = "4.0"
    var clientName = "holdfast"
    var labels: [String] = []

    var request: HazelcastRequest {
        var request = HazelcastRequest(type: 0x0100)
        // The first byte says that the UUID is not null.
        request.fixed.writeMultipleIntegers(
            UInt8(0),
            self.uuid.high,
            self.uuid.low,
            self.serializationVersion,
            endianness: .little
        )
        let strings = [self.cluster, self.user, self.password, self.clientType, self.clientVersion, self.clientName]
        request.frames = strings.map(Frame.text) + [Frame(flags: .beginStructure)]
        request.frames += self.labels.map(Frame.text) + [Frame(flags: .endStructure)]
        return request
    }
}

/// The requests of the map service for one map.
///
/// Keys and values are ``SerializedData``, and times to live are milliseconds.
struct MapRequests: Sendable {
    let name: String
    /// The owner for locks on keys, which this client never takes.
    var thread: Int64 = 1

    func get(_ key: [UInt8]) -> HazelcastRequest { self.request(0x02, numbers: [self.thread], data: [key]) }

    func replaceIfSame(_ key: [UInt8], expected: [UInt8], value: [UInt8]) -> HazelcastRequest {
        self.request(0x05, numbers: [self.thread], data: [key, expected, value])
    }

    func putIfAbsent(_ key: [UInt8], value: [UInt8], timeToLive: Int64) -> HazelcastRequest {
        self.request(0x0E, numbers: [self.thread, timeToLive], data: [key, value])
    }

    func set(_ key: [UInt8], value: [UInt8], timeToLive: Int64) -> HazelcastRequest {
        self.request(0x0F, numbers: [self.thread, timeToLive], data: [key, value])
    }

    func getEntryView(_ key: [UInt8]) -> HazelcastRequest { self.request(0x1D, numbers: [self.thread], data: [key]) }

    func setTimeToLive(_ key: [UInt8], to timeToLive: Int64) -> HazelcastRequest {
        self.request(0x43, numbers: [timeToLive], data: [key])
    }

    /// Returns the request for the next keys of a partition; the pointers are pairs of an index and a size.
    func fetchKeys(of partition: Int32, pointers: [Int32], count: Int32) -> HazelcastRequest {
        var position = Frame()
        for number in pointers { position.content.writeInteger(number, endianness: .little) }
        return HazelcastRequest(
            type: Self.type(of: 0x37),
            target: .partition(partition),
            fixed: ByteBuffer(integer: count, endianness: .little),
            frames: [.text(self.name), position]
        )
    }

    private func request(_ method: Int32, numbers: [Int64], data: [[UInt8]]) -> HazelcastRequest {
        var request = HazelcastRequest(type: Self.type(of: method), target: .key(data[0]))
        for number in numbers { request.fixed.writeInteger(number, endianness: .little) }
        request.frames = [.text(self.name)] + data.map(Frame.data)
        return request
    }

    private static func type(of method: Int32) -> Int32 { 1 << 16 | method << 8 }
}
