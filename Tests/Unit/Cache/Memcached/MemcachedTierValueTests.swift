// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastKeyValue
import HoldfastTestSupport
import HoldfastTesting
import NIOCore
import Testing

@testable import HoldfastMemcached

@Suite struct MemcachedTierValueTests {
    private let now = ContinuousClock.now

    // MARK: - Names

    @Test func `names are valid keys, differ, and lead back to the key`() throws {
        let keys = [
            "", " ", "a", "a:b", "%", "%20", "%h", "\0", "a\r\nb", "ä", "a\u{308}", "日本",
            String(repeating: "k", count: 1024),
            String(repeating: "é", count: 512), String(repeating: "k", count: 1023),
        ]
        let spaces = [
            "n", "n:", "n%m", "n%", ":", String(repeating: "ä", count: 64), String(repeating: "ü", count: 64),
        ]
        var all: Set<String> = []
        for space in spaces {
            let names = ItemNames(prefix: "p:", namespace: space)
            for name in keys.map({ names.entry($0) }) + [ItemNames.Name(text: names.table, long: nil)] {
                try MemcachedCommand.get(MetaGet(name.text)).check()
                #expect(all.insert(name.text).inserted)
            }
            for key in keys {
                let name = names.entry(key)
                let found = try #require(names.key(of: name.text))
                #expect((found.key ?? name.long).map { Array($0.utf8) } == Array(key.utf8))
            }
            #expect(names.key(of: names.table) == nil)
        }
    }

    // MARK: - Mark table

    @Test func `a table survives its way to the server and back`() throws {
        var table = GenerationTable(epoch: 100, isFirst: true)
        #expect(table.marks == TierMarks())
        #expect(table.invalidate(.tag("t"), keepFor: .seconds(60), now: self.now) == 101)
        #expect(table.invalidate(.prefix("u/"), keepFor: .seconds(60), now: self.now) == 102)
        #expect(table.invalidate(.tag("short"), keepFor: .seconds(5), now: self.now) == 103)
        let bytes = table.encoded(now: self.now)
        let later = self.now.advanced(by: .seconds(10))
        var read = try #require(GenerationTable(Array(bytes)[...], age: 10, now: later))
        #expect(read.marks == table.marks && read.epoch == 100)
        #expect(["t", "short", "other"].map { read.generation(of: $0) } == [101, 103, 0])
        #expect(read.invalidate(.all, keepFor: .seconds(60), now: later) == 104)
        #expect(read.marks == TierMarks(current: 104, all: 104))
        let next = try #require(GenerationTable(Array(read.encoded(now: later))[...], age: 0, now: later))
        #expect(["t", "short"].map { next.generation(of: $0) } == [101, 0])
    }

    @Test func `a table that is cut off or changed is none`() {
        var table = GenerationTable(epoch: 1, isFirst: false)
        _ = table.invalidate(.prefix("abc"), keepFor: .seconds(60), now: self.now)
        _ = table.invalidate(.tag("t"), keepFor: .seconds(60), now: self.now)
        let bytes = table.encoded(now: self.now)
        for length in 0..<bytes.count {
            #expect(GenerationTable(Array(bytes[..<length])[...], age: 0, now: self.now) == nil)
        }
        for index in bytes.indices {
            var other = bytes
            other[index] ^= 0x10
            #expect(GenerationTable(Array(other)[...], age: 0, now: self.now) == nil)
        }
    }

    @Test func `tags that do not fit into a table stay invalid`() {
        var table = GenerationTable(epoch: 1, isFirst: true)
        var marks: [UInt64] = []
        for number in 0..<(GenerationTable.maximumTags + 500) {
            marks.append(table.invalidate(.tag("\(number)"), keepFor: .seconds(600), now: self.now))
        }
        for (number, mark) in marks.enumerated() { #expect(table.generation(of: "\(number)") >= mark) }
        #expect(table.generation(of: "never") < table.marks.current)
        #expect(table.encoded(now: self.now).count < 128 << 10)
    }

    // MARK: - Items

    /// What a server answers to a read of an item, a number of seconds after it was written.
    private func reply(_ command: MetaSet, after seconds: UInt32) -> MemcachedReply {
        guard case .seconds(let timeToLive) = command.life, timeToLive > seconds else {
            return MemcachedReply(.notFound)
        }
        var reply = MemcachedReply(.done)
        (reply.cas, reply.clientFlags, reply.secondsLeft) = (7, command.clientFlags, timeToLive - seconds)
        reply.value = ByteBuffer(bytes: command.head + command.value)
        return reply
    }

    @Test(arguments: [(10, 30), (30, 10), (30, 30), (0, 20), (20, 0), (0, 0)] as [(Int, UInt32)])
    func `an entry and the tombstone below it end on their own`(timeToLive: Int, tombstone: UInt32) {
        let write = TierWrite(key: "x", payload: [1, 2], timeToLive: .seconds(timeToLive), token: 5)
        let command = StoredItem.command(
            .entry(write, baseVersion: 3, epoch: 9),
            name: ItemNames.Name(text: "x", long: nil),
            over: tombstone,
            if: .always
        )
        for second in 0..<UInt32(40) {
            let item = StoredItem(self.reply(command, after: second))
            // The server ends items up to one second late.
            let (lives, refuses) = (timeToLive > 0 && second <= timeToLive, second < tombstone)
            #expect(item.kind == (lives ? .entry : refuses ? .tombstone : .nothing))
            #expect(item.tombstoneLeft == (refuses ? tombstone - second : 0))
            guard lives else { continue }
            #expect((item.token, item.baseVersion, item.epoch) == (5, 3, 9))
            #expect(item.payload == ByteBuffer(bytes: [1, 2]))
            #expect(item.age == .seconds(Int(second) + 1))
        }
    }

    @Test func `an item with the digest of another key is foreign`() {
        let key = String(repeating: "k", count: 300)
        let write = TierWrite(key: key, payload: [1], timeToLive: .seconds(9))
        let name = ItemNames(prefix: "", namespace: "n").entry(key)
        let command = StoredItem.command(.entry(write, baseVersion: 0, epoch: 0), name: name, over: 0, if: .always)
        #expect(StoredItem(self.reply(command, after: 0), long: key).kind == .entry)
        #expect(StoredItem(self.reply(command, after: 0), long: key + "x").kind == .foreign)
        #expect(StoredItem(self.reply(command, after: 0)).longKey == key)
    }

    @Test func `values of others and damaged ones are foreign`() {
        for (flags, value) in [(0, [1]), (5, []), (0xE000_0000, []), (0xE000_0000, [1, 2, 3]), (0xE300_0000, [0])]
            as [(UInt32, [UInt8])]
        {
            var reply = MemcachedReply(.done)
            (reply.clientFlags, reply.value) = (flags, ByteBuffer(bytes: value))
            #expect(StoredItem(reply).kind == .foreign)
        }
    }
}
