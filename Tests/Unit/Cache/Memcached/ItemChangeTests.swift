// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastTestSupport
import HoldfastTesting
import NIOCore
import Testing

@testable import HoldfastMemcached

/// Loads, refreshes and removals of one key by several clients, one command at a time, on a server that evicts items and
/// restarts.
@Suite struct ItemChangeTests {
    /// As much of a server as the tier needs. No time passes.
    private struct Server {
        struct Item {
            var value: ByteBuffer
            var flags: UInt32
            var cas: UInt64
        }

        var item: Item?
        var cas: UInt64 = 0
        var hasEvicted = false

        let process: MemcachedProcess

        /// Starts a server; each one starts later than those before.
        init(start: Int) throws {
            let statistics = ["time": "\(start)", "uptime": "0", "pid": "\(start)"]
            self.process = try MemcachedProcess(version: "1.6.18", statistics: statistics)
        }

        mutating func answer(_ command: MemcachedCommand) -> MemcachedReply {
            switch command {
            case .get(let get):
                if self.item == nil, get.placeholderLife != nil {
                    self.cas += 1
                    self.item = Item(value: ByteBuffer(), flags: 0, cas: self.cas)
                }
                guard let item = self.item else { return MemcachedReply(.notFound) }
                var reply = MemcachedReply(.done)
                (reply.cas, reply.clientFlags, reply.secondsLeft) = (item.cas, item.flags, 600)
                if get.returnsValue { reply.value = item.value }
                return reply
            case .set(let set):
                switch set.condition {
                case .absent where self.item != nil: return MemcachedReply(.notStored)
                case .unchanged where self.item == nil: return MemcachedReply(.notFound)
                case .unchanged(let cas) where self.item?.cas != cas: return MemcachedReply(.changed)
                default: break
                }
                self.cas += 1
                self.item = Item(value: ByteBuffer(bytes: set.head + set.value), flags: set.clientFlags, cas: self.cas)
                var reply = MemcachedReply(.done)
                reply.cas = self.cas
                return reply
            default: return MemcachedReply(.failed)
            }
        }
    }

    /// One process, which does one thing at a time.
    private struct Client {
        enum Work {
            case none
            /// It has read this version, and then the source.
            case loaded(version: UInt64, value: UInt8)
            case changing(ItemChange, isRemoval: Bool)
        }

        var work = Work.none
        var recentMisses = RecentMisses()
        var first: MemcachedProcess?
    }

    private static let name = ItemNames.Name(text: "x", long: nil)

    /// Runs a random history.
    ///
    /// - Parameters:
    ///   - seed: The seed.
    ///   - isCareful: Whether clients remember what they have read, and ask whether the server has lost items.
    /// - Returns: How often an entry was outdated although its removal had ended, and how many values were written.
    private func run(seed: UInt64, isCareful: Bool) throws -> (stale: Int, written: Int) {
        var generator = SeededGenerator(seed: seed)
        var (server, clients) = (try Server(start: 1), [Client](repeating: Client(), count: 4))
        var (source, removals, stale, written) = (UInt8(0), 0, 0, 0)
        let now = ContinuousClock.now
        for _ in 0..<500 {
            let index = Int.random(in: 0..<clients.count, using: &generator)
            var client = clients[index]
            let process = server.process
            switch client.work {
            case .none where Int.random(in: 0..<4, using: &generator) == 0:
                source &+= 1
                removals += 1
                client.work = .changing(
                    ItemChange(Self.name, purpose: .remove(timeToLive: 600), now: now),
                    isRemoval: true
                )
            case .none:
                client.first = client.first ?? process
                let item = StoredItem(server.answer(.get(MetaGet("x", placeholderLife: 600))))
                let version = item.kind == .nothing ? 0 : process.version(of: item.cas)
                if item.kind == .entry {
                    client.recentMisses.forget("x")
                } else {
                    client.recentMisses.note(
                        RecentMisses.Miss(process: process, cas: item.cas, version: version, tombstoneEnd: now),
                        at: "x"
                    )
                }
                client.work = .loaded(version: version, value: source)
            case .loaded(let version, let value):
                let write = TierWrite(
                    key: "x",
                    payload: [value],
                    timeToLive: .seconds(600),
                    condition: .version(version)
                )
                let miss = client.recentMisses.take("x", version: version)
                let change = ItemChange(
                    Self.name,
                    purpose: .write(write, epoch: 1),
                    miss: isCareful ? miss : nil,
                    now: now
                )
                client.work = .changing(change, isRemoval: false)
            case .changing(var change, let isRemoval):
                if case .confirm = change.step {
                    let hasLostNothing = !server.hasEvicted && client.first == process
                    change.confirm(hasLostNothing: hasLostNothing || !isCareful)
                } else if let only = change.process, only != process {
                    change.restart()
                } else if let command = change.command {
                    try change.receive(server.answer(command), from: process)
                }
                client.work = .changing(change, isRemoval: isRemoval)
                if let reply = change.reply {
                    client.work = .none
                    if isRemoval { removals -= 1 } else if case .written = reply { written += 1 }
                }
            }
            clients[index] = client
            switch Int.random(in: 0..<60, using: &generator) {
            case 0..<6: (server.item, server.hasEvicted) = (nil, true)
            case 6: server = try Server(start: Int(server.process.startedAt) + 1)
            default: break
            }
            if removals == 0, let item = server.item {
                var reply = MemcachedReply(.done)
                (reply.value, reply.clientFlags, reply.cas) = (item.value, item.flags, item.cas)
                if let payload = StoredItem(reply).payload, payload != ByteBuffer(bytes: [source]) { stale += 1 }
            }
        }
        return (stale, written)
    }

    @Test func `evictions and restarts never bring an old value back`() throws {
        var written = 0
        for seed in 0..<40 {
            let result = try self.run(seed: UInt64(seed), isCareful: true)
            #expect(result.stale == 0, "seed \(seed)")
            written += result.written
        }
        #expect(written > 400)
    }

    @Test(arguments: [true, false])
    func `a change without a condition depends on a CAS value, however often it loses`(isRemoval: Bool) throws {
        var server = try Server(start: 1)
        let write = TierWrite(key: "x", payload: [1], timeToLive: .seconds(600))
        var change = ItemChange(
            Self.name,
            purpose: isRemoval ? .remove(timeToLive: 600) : .write(write, epoch: 1),
            now: .now
        )
        for _ in 0..<20 {
            try change.receive(server.answer(try #require(change.command)), from: server.process)
            server.item = nil
            try change.receive(server.answer(try #require(change.command)), from: server.process)
            #expect(server.item == nil && change.reply == nil)
        }
    }

    @Test func `clients that trust an empty place do bring old values back`() throws {
        var stale = 0
        for seed in 0..<10 { stale += try self.run(seed: UInt64(seed), isCareful: false).stale }
        #expect(stale > 0)
    }
}
