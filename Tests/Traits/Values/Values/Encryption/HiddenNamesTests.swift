// SPDX-License-Identifier: Apache-2.0

#if Encryption
import CacheTestSupport
import Foundation
import HoldfastCache
import HoldfastEncryption
import HoldfastOperators
import HoldfastViews
import HoldfastTestSupport
import HoldfastTesting
import Testing

private struct Database: CacheWriter {
    var refuses = false

    func write(_ changes: [CacheChange<String, String>]) async throws {
        if self.refuses { throw PermanentWriteFailure("refused") }
    }
}

@Suite("The keys and tags of an encrypted cache", .timeLimit(.minutes(15)))
struct HiddenNamesTests {
    private static let key = "canary/key"
    private static let tag = "canary/tag"

    private static func ring(_ primary: UInt8, _ others: UInt8...) throws -> KeyRing {
        try KeyRing(primary: SampleKeys.key(primary), others: others.map { try SampleKeys.key($0) })
    }

    /// The rings of a file before a rotation, and after each of its steps.
    private static func ringsOfFile() throws -> [KeyRing] {
        let first = try KeyFile().adding(SampleKeys.key(1), at: .distantPast)
        let added = try first.adding(SampleKeys.key(2), at: .distantPast)
        let promoted = try added.promoting(SampleKeys.key(2).id, at: .distantPast, afterDistribution: .zero)
        let retired = try promoted.retiring(SampleKeys.key(1).id, at: .distantFuture, afterLifetime: .zero)
        return try [first, added, promoted, retired].map { try KeyRing(KeyFile($0.text)) }
    }

    enum Change: CaseIterable {
        case remove, set, update, expire, tag, write

        /// Makes `new` the value of the key.
        func make(in cache: SharedCache<String, String>) async throws {
            switch self {
            case .remove: try await cache.remove(HiddenNamesTests.key)
            case .set: try await cache.set("new", for: HiddenNamesTests.key)
            case .update: try await cache.update(HiddenNamesTests.key) { _ in "new" }
            case .expire: try await cache.expire(HiddenNamesTests.key)
            case .tag: try await cache.invalidate(tag: HiddenNamesTests.tag)
            case .write: try await cache.writeToSource("new", for: HiddenNamesTests.key)
            }
        }
    }

    /// Checks that a change by one process replaces what another one has loaded.
    private static func check(
        _ change: Change,
        by writerKeys: KeyRing?,
        reaches readerKeys: KeyRing?,
        within seconds: Int = 0
    ) throws {
        try Outside.run { outside in
            let writer = try await outside.start(with: writerKeys) {
                if change == .write { $0.writing = .through(Database()) }
            }
            let reader = try await outside.start(with: readerKeys)
            #expect(try await reader.read(Self.key, source: "old", tags: [Self.tag]) == "old")
            try await change.make(in: writer.sessions)
            try await outside.wait(seconds: seconds)
            #expect(try await reader.read(Self.key, source: "new") == "new")
            if writerKeys != nil, readerKeys != nil { #expect(outside.sent(with: "canary") == []) }
        }
    }

    // MARK: - Nothing in clear

    @Test(arguments: Change.allCases)
    func `a change reaches other processes, and sends no key and no tag`(change: Change) throws {
        try Self.check(change, by: Self.ring(1), reaches: Self.ring(1))
    }

    @Test
    func `another process gets the entry with its tags, and keeps it when others change`() throws {
        try Outside.run { outside in
            let first = try await outside.start(with: Self.ring(1))
            let second = try await outside.start(with: Self.ring(1))
            let key = String(repeating: "k", count: CacheLimits.maximumKey - 6) + "canary"
            let tag = String(repeating: "t", count: CacheLimits.maximumTag - 6) + "canary"
            _ = try await first.sessions.value(for: key) { context in
                context.tags = [tag, "caf\u{E9}"]
                context.entityTag = "canary-etag"
                return "old"
            }
            #expect(try await second.read(key, source: "loaded") == "old")
            let inTier = await second.sessions.explain(key).tier
            #expect(Set(inTier?.tags ?? []) == [tag, "caf\u{E9}"] && inTier?.entityTag == "canary-etag")
            try await first.sessions.remove("other")
            try await first.sessions.invalidate(tag: "other")
            try await outside.wait(seconds: 120)
            #expect(try await second.read(key, source: "loaded") == "old")
            try await first.sessions.invalidate(tag: "cafe\u{301}")
            try await outside.wait()
            #expect(try await second.read(key, source: "new") == "new")
            #expect(outside.sent(with: "canary") == [])
        }
    }

    @Test(arguments: [Change.remove, .tag])
    func `a change that has failed hides the entry, and is repeated`(change: Change) throws {
        try Outside.run { outside in
            let first = try await outside.start(with: Self.ring(1))
            let second = try await outside.start(with: Self.ring(1))
            _ = try await second.read(Self.key, source: "old", tags: [Self.tag])
            outside.tier.fault = .fail
            await #expect(throws: CacheError.self) { try await change.make(in: first.sessions) }
            outside.tier.fault = .none
            #expect(try await first.read(Self.key, source: "new") == "new")
            try await outside.wait(seconds: 5)
            #expect(try await second.read(Self.key, source: "new") == "new")
            #expect(outside.sent(with: "canary") == [])
        }
    }

    @Test
    func `a lost message is noticed`() throws {
        try Outside.run { outside in
            let first = try await outside.start(with: Self.ring(1))
            let second = try await outside.start(with: Self.ring(1))
            _ = try await second.read(Self.key, source: "old", tags: [Self.tag])
            outside.bus.lose(next: 1)
            try await first.sessions.invalidate(tag: Self.tag)
            try await outside.wait(seconds: 70)
            #expect(try await second.read(Self.key, source: "new") == "new")
            #expect(outside.sent(with: "canary") == [])
        }
    }

    @Test
    func `reports and profiles name no hot key and no dead letter`() throws {
        try Outside.run { outside in
            let process = try await outside.start(with: Self.ring(1)) {
                $0.writing = .behind(Database(refuses: true), journal: SimulatedJournal())
            }
            let caches = TierOperator(tier: outside, bus: outside, clock: outside.clock)
            _ = try await caches.overview()
            for _ in 0..<100 { _ = try await process.read(Self.key, source: "value") }
            try await process.sessions.writeToSource("value", for: "canary/letter")
            try await outside.wait(seconds: 2)
            let summary = try await caches.overview(of: "sessions")
            #expect(summary.hotKeys.count == 1 && summary.deadLetters.count == 1)
            #expect(try await caches.profile(for: .seconds(1), process: nil).answers.compactMap(\.profile).count == 1)
            #expect(outside.sent(with: "canary") == [])
        }
    }

    @Test
    func `saved keys and their usage are encrypted, and still warm the next process`() throws {
        try Outside.run { outside in
            let first = try await outside.start(with: Self.ring(1))
            outside.spawn { try await first.sessions.recordUsage() }
            try await outside.wait()
            for _ in 0..<100 { _ = try await first.read(Self.key, source: "value") }
            try await first.sessions.saveKeys()
            try await outside.wait(seconds: 600)
            let next = try await outside.start(with: Self.ring(1)).sessions.withLoader { _ in "loaded" }
            #expect(try await next.warm(.lastRun).values == 1)
            #expect(try await next.warm(.mostUsed(10)).values == 1)
            #expect(outside.sent(with: "canary") == [])
        }
    }

    @Test
    func `a broadcast cache hides them in its messages`() throws {
        try Outside.run { outside in
            var caches: [Cache<String, String>] = []
            for _ in 0..<2 {
                let keys = try Self.ring(1)
                caches.append(try await outside.start(with: nil).caches.broadcastCache("b") { $0.encryption = keys })
            }
            let tagged = CacheOptions().with { $0.tags = [Self.tag] }
            _ = try await caches[1].value(for: Self.key) { "old" }
            _ = try await caches[1].value(for: "tagged", options: tagged) { "old" }
            _ = try await caches[1].value(for: "other") { "old" }
            caches[0].remove(Self.key)
            caches[0].invalidate(tag: Self.tag)
            try await outside.wait()
            #expect([Self.key, "tagged", "other"].map(caches[1].cached) == [nil, nil, "old"])
            #expect(outside.sent(with: "canary") == [])
        }
    }

    @Test(arguments: [true, false])
    func `a page that is made of an entry follows its tag, and does not show it`(isEncrypted: Bool) throws {
        try Outside.run { outside in
            let first = try await outside.start(with: Self.ring(1))
            let second = try await outside.start(with: Self.ring(1))
            let keys = isEncrypted ? try Self.ring(2) : nil
            let pages: SharedCache<String, String> = try second.caches.sharedCache("pages") { $0.encryption = keys }
            _ = try await first.read(Self.key, source: "old", tags: [Self.tag])
            for (process, old, new) in [(first, "old", "new"), (second, "new", "newer")] {
                let page = { @Sendable in try await second.read(Self.key, source: new, tags: [Self.tag]) }
                #expect(try await pages.value(for: "page", loader: page) == old)
                try await process.sessions.invalidate(tag: Self.tag)
                try await outside.wait()
                #expect(try await pages.value(for: "page", loader: page) == new)
            }
            #expect(outside.sent(with: "canary") == [])
        }
    }

    @Test
    func `a prefix is refused, and only with encryption`() throws {
        try Outside.run { outside in
            let cache = try await outside.start(with: Self.ring(1)).sessions
            let calls: [@Sendable () async throws -> Void] = [
                { try await cache.invalidate(prefix: "canary") },
                { _ = try cache.invalidate(prefix: "canary", after: .seconds(1)) },
                { _ = try await cache.withLoader { _ in "" }.warm(.prefix("canary")) },
            ]
            for call in calls {
                let error = await #expect(throws: CacheError.self) { try await call() }
                #expect(error?.code == .invalidArgument)
            }
            #expect(outside.sent(with: "canary") == [])
            try await outside.start(with: nil).sessions.invalidate(prefix: "clear")
        }
    }

    @Test(arguments: [true, false])
    func `a server changes a key or a tag with the keys, and refuses without them`(isTag: Bool) throws {
        try Outside.run { outside in
            let process = try await outside.start(with: Self.ring(1))
            _ = try await process.read(Self.key, source: "old", tags: [Self.tag])
            func change(with keys: KeyRing?) async throws {
                let caches = TierOperator(tier: outside, bus: outside, encryption: keys, clock: outside.clock)
                guard isTag else { return #expect(try await caches.remove(Self.key, in: "sessions").wasThere) }
                _ = try await caches.invalidate(.tag(Self.tag), in: "sessions")
            }
            try await change(with: Self.ring(1))
            try await outside.wait()
            #expect(try await process.read(Self.key, source: "new", tags: [Self.tag]) == "new")
            #expect(outside.sent(with: "canary") == [])
            let error = await #expect(throws: CacheError.self) { try await change(with: nil) }
            #expect(error?.code == .invalidArgument)
        }
    }

    // MARK: - Other keys

    @Test
    func `the rotation of a file keeps all entries`() throws {
        try Outside.run { outside in
            let rings = try Self.ringsOfFile()
            for (before, after) in zip(rings, rings.dropFirst()) {
                let processes = [try await outside.start(with: before), try await outside.start(with: after)]
                for (writer, reader) in zip(processes, processes.reversed()) {
                    try await writer.sessions.set("stored", for: Self.key)
                    try await outside.wait(seconds: 10)
                    #expect(try await reader.read(Self.key, source: "loaded") == "stored")
                }
            }
        }
    }

    @Test(arguments: Change.allCases, [true, false])
    func `no change is lost between the steps of a rotation`(change: Change, hasFile: Bool) throws {
        let rings = try hasFile ? Self.ringsOfFile() : [Self.ring(1), Self.ring(1, 2), Self.ring(2, 1), Self.ring(2)]
        for (before, after) in zip(rings, rings.dropFirst()) {
            try Self.check(change, by: before, reaches: after)
            try Self.check(change, by: after, reaches: before)
        }
    }

    @Test
    func `a removal under two secrets needs no bus, and spares other entries`() throws {
        try Outside.run { outside in
            let first = try await outside.start(with: Self.ring(1, 2), hasBus: false)
            let second = try await outside.start(with: Self.ring(2, 1), hasBus: false)
            for key in [Self.key, "other"] { _ = try await first.read(key, source: "old") }
            try await second.sessions.remove(Self.key)
            try await outside.wait(seconds: 10)
            let third = try await outside.start(with: Self.ring(1, 2), hasBus: false)
            #expect(try await third.read(Self.key, source: "new") == "new")
            #expect(try await third.read("other", source: "new") == "old")
        }
    }

    @Test
    func `a running process follows changes after its secret is replaced`() throws {
        try Outside.run { outside in
            let keys = try RotatingKeyRing { try Self.ring(1) }
            let running = try await outside.start(with: keys)
            _ = try await running.read(Self.key, source: "old")
            keys.replace(with: try Self.ring(2))
            try await outside.start(with: Self.ring(2)).sessions.remove(Self.key)
            try await outside.wait()
            #expect(try await running.read(Self.key, source: "new") == "new")
        }
    }

    @Test(arguments: Change.allCases)
    func `no change is lost beside a process with names in clear, or with other keys`(change: Change) throws {
        for other in [nil, try Self.ring(2)] {
            try Self.check(change, by: other, reaches: Self.ring(1), within: 2)
            try Self.check(change, by: Self.ring(1), reaches: other, within: 2)
        }
    }

    @Test
    func `entries in clear are invalidated once, and then entries stay and work ends`() throws {
        try Outside.run { outside in
            let old = try await outside.start(with: nil)
            _ = try await old.read("left", source: "old")
            let new = try await outside.start(with: Self.ring(1))
            try await new.sessions.set("stored", for: Self.key)
            try await outside.wait(seconds: 10)
            #expect(try await outside.start(with: Self.ring(1)).read(Self.key, source: "loaded") == "stored")
            try await outside.wait(seconds: 600)
            #expect(outside.tier.counts.invalidations == 1)
        }
    }
}
#endif
