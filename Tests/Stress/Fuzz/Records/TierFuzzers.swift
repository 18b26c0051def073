// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import NIOCore

@testable import HoldfastKeyValue
@testable import HoldfastMemcached
@testable import HoldfastRedisCache

// What each tier stores around an envelope. Checksums are put into the input, so that changes reach the fields.

extension Fuzzer {
    /// In Redis, only an entry (`HFC2`) has a value, and no invalidation (`HFC1M`) is newer than the current one.
    static let redisRecord = Fuzzer(
        name: "hfc2",
        words: ["9007199254740990", "9999999999999999"],
        seeds: {
            let numbers = "\(time) 00000000000000000042 \(time)"
            let heads = ["V \(numbers)", "T \(numbers)", "P \(numbers)", "G \(numbers) \(time)"]
            let envelope = Envelope.samples[1].encoded(for: "key", in: "cache")
            return heads.map { "HFC2\($0) 00000000\n".bytes + envelope }
                + ["HFC1M \(time) \(time)\n\(time) \(time) 0002 ab\n\(time) \(time) 0006 \0epoch\n".bytes]
        },
        check: { input in
            if let marks = GenerationRecord.parse(input)?.marks {
                require(([marks.all] + marks.prefixes.values).allSatisfy { $0 <= marks.current }, "\(marks) are ahead")
            }
            _ = (CacheRecord(input), GenerationRecord.tag(input))
            let end = input.starts(with: "HFC2G".utf8) ? 77 : 60
            guard input.count >= end + 10 else { return }
            var bytes = input
            bytes.replaceSubrange(
                end + 1..<end + 9,
                with: String(1 << 32 | UInt64(SHA1.start(input[..<end])), radix: 16).utf8.dropFirst()
            )
            guard let record = CacheRecord(bytes) else { return }
            require(CacheRecord.digits(record.token, width: 20).bytes[...] == input[23..<43], "the token is misread")
            let entry = record.entry(at: time, isForLoad: true)
            require(entry.payload == nil || [.entry, .ending].contains(record.kind), "\(record.kind) has a value")
            _ = record.mayExpire(duringLoadAt: time, for: .load(timeout: .seconds(1)))
        }
    )

    /// An item of Memcached (`HFM1`) keeps its value and its tombstone when it is written again.
    ///
    /// The input is the client flags (4 bytes), the seconds left (2) and the value.
    static let memcachedItem = Fuzzer(
        name: "hfm1",
        seeds: {
            let contents: [StoredItem.Content] = [
                .tombstone(timeToLive: 30), .entry(write([1, 2]), baseVersion: 3, epoch: 4),
            ]
            return contents.flatMap { content in
                [0, 10, 100].map { (left: UInt32) in
                    let (command, _) = stored(content, over: left)
                    var bytes: [UInt8] = []
                    bytes.append(UInt64(command.clientFlags), width: 4)
                    return bytes + [0, 50] + command.head + command.value
                }
            }
        },
        check: { input in
            var (reader, reply) = (ByteReader(input[...]), MemcachedReply(.done))
            guard let flags = reader.number(4), let left = reader.number(2) else { return }
            (reply.clientFlags, reply.secondsLeft) = (UInt32(flags), UInt32(left))
            reply.value = ByteBuffer(bytes: reader.rest)
            let item = StoredItem(reply)
            guard let payload = item.payload else { return }
            require(item.kind == .entry, "\(item.kind) has a value")
            let write = write(Array(payload.readableBytesView), token: item.token)
            let again = stored(
                .entry(write, baseVersion: item.baseVersion, epoch: item.epoch),
                over: item.tombstoneLeft
            ).item
            require(again.payload == payload && again.tombstoneLeft == item.tombstoneLeft, "\(item) is now \(again)")
            require(
                (again.token, again.baseVersion, again.epoch) == (item.token, item.baseVersion, item.epoch),
                "\(again)"
            )
        }
    )

    /// A record of NATS and Hazelcast (`HFK1`) has one spelling, and its removal has a higher version and no value.
    static let keyValueRecord = Fuzzer(
        name: "hfk1",
        seeds: {
            let removed = EntryRecord().removed(for: .seconds(60), id: id, at: now)
            guard case .store(let entry) = removed.applying(write([1, 2]), id: id, in: 1, at: now) else { return [] }
            return [removed.encoded, entry.encoded]
        },
        check: { input in
            _ = EntryRecord(input[...])
            guard input.count >= 68 else { return }
            var bytes = Array(input[..<60])
            bytes.append(FNV1a.hash(bytes), width: 8)
            bytes += input[68...]
            guard let record = EntryRecord(bytes[...]) else { return }
            require(record.encoded == bytes, "\(record) has changed")
            require(
                record.timeToLive(at: now) > .zero && record.entry(in: record.epoch, at: now).age >= .zero,
                "\(record)"
            )
            let removed = record.removed(for: .seconds(60), id: id, at: now)
            require(removed.version > record.version, "the version has not grown")
            require(removed.entry(in: record.epoch, at: now).payload == nil, "a removed entry has a value")
            var late = write([3])
            late.condition = .version(record.version)
            _ = record.applying(late, id: id, in: record.epoch, at: now)
            if case .store = removed.applying(late, id: id, in: record.epoch, at: now) {
                fatalError("a write that has not seen the removal replaces it")
            }
        }
    )
}

private let time: UInt64 = 1_763_914_407_000_000
private let id = EntryRecord.WriteID()
private let now = ServerTime(earliest: time, latest: time + 1000, resolution: .milliseconds(1))

private func write(_ payload: [UInt8], token: UInt64 = 42) -> TierWrite {
    TierWrite(key: "key", payload: payload, timeToLive: .seconds(60), token: token)
}

/// The command that stores something in Memcached, and the item that a read returns at once.
private func stored(_ content: StoredItem.Content, over left: UInt32) -> (command: MetaSet, item: StoredItem) {
    let command = StoredItem.command(content, name: ItemNames.Name(text: "key", long: nil), over: left, if: .always)
    var reply = MemcachedReply(.done)
    (reply.clientFlags, reply.value) = (command.clientFlags, ByteBuffer(bytes: command.head + command.value))
    if case .seconds(let life) = command.life { reply.secondsLeft = life }
    return (command, StoredItem(reply))
}
