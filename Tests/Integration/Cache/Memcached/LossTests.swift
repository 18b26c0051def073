// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastMemcached
import HoldfastTestSupport
import HoldfastTesting
import Testing

/// Servers that evict, restart or are away: this may cost loads, and never brings an old value back.
@Suite("MemcachedTier loses nothing but time", .timeLimit(.minutes(5)))
struct LossTests {
    /// The arguments of a server that evicts items soon.
    private static let small = ["-m", "1", "-I", "512k"]

    private func write(
        _ key: String,
        text: String = "value",
        if condition: TierWrite.Condition = .always
    ) -> TierWrite {
        TierWrite(key: key, payload: Array(text.utf8), timeToLive: .seconds(600), condition: condition)
    }

    /// Writes items until a server has evicted others.
    private func fill(_ server: TestServer, size: Int) async throws {
        let client = try MemcachedClient(MemcachedConfiguration(url: server.url()))
        for round in 0..<40 {
            let commands = (0..<500).map { number in
                MemcachedCommand.set(
                    MetaSet("fill-\(size)-\(round)-\(number)", value: Array(repeating: 0, count: size))
                )
            }
            _ = try await client.pools[0].send(commands)
        }
    }

    /// Writes items as large as a tombstone until it is gone.
    private func evict(_ key: String, from server: TestServer) async throws {
        let client = try MemcachedClient(MemcachedConfiguration(url: server.url()))
        try await eventually("the server kept the item") {
            try await self.fill(server, size: 40)
            return try await client.get(key) == nil
        }
    }

    @Test func `a value that was loaded before a removal is refused after the tombstone was evicted`() async throws {
        let server = try await TestServer.memcached(Self.small)
        let (loader, other) = (try MemcachedTier(url: server.url()), try MemcachedTier(url: server.url()))
        let seen = try await loader.read(["x"], in: "n").entries[0]
        #expect(seen.version == 0)
        _ = try await other.remove(["x"], in: "n", keepFor: .seconds(600))
        try await self.evict("hfc:n:x", from: server)
        // Another process looks too, and leaves a placeholder of its own.
        #expect(try await other.read(["x"], in: "n").entries[0] == .absent)
        let late = try await loader.write([self.write("x", text: "stale", if: .version(0))], in: "n")
        guard case .refused = late[0] else {
            Issue.record("a stale value was written")
            return
        }
        #expect(try await other.read(["x"], in: "n").entries[0].payload == nil)
        // The next load is shared again.
        let fresh = try await other.write([self.write("x", text: "fresh", if: .version(0))], in: "n")
        guard case .written = fresh[0] else {
            Issue.record("a new value was refused")
            return
        }
        #expect(try await loader.read(["x"], in: "n").entries[0].payload == Array("fresh".utf8))
    }

    @Test func `a refreshed value is refused after its entry was removed and the tombstone evicted`() async throws {
        let server = try await TestServer.memcached(Self.small)
        let (loader, other) = (try MemcachedTier(url: server.url()), try MemcachedTier(url: server.url()))
        _ = try await other.write([self.write("x")], in: "n")
        let seen = try await loader.read(["x"], in: "n").entries[0].version
        _ = try await other.remove(["x"], in: "n", keepFor: .seconds(600))
        try await self.evict("hfc:n:x", from: server)
        let late = try await loader.write([self.write("x", text: "stale", if: .version(seen))], in: "n")
        guard case .refused(let version) = late[0] else {
            Issue.record("a stale value was written")
            return
        }
        #expect(version > seen)
    }

    @Test func `the loss of all generations makes all entries of the namespace invalid`() async throws {
        let server = try await TestServer.memcached()
        let (old, client) = (
            try MemcachedTier(url: server.url()), try MemcachedClient(MemcachedConfiguration(url: server.url()))
        )
        _ = try await old.write([self.write("x")], in: "n")
        let before = try await old.read(["x"], in: "n")
        #expect(before.entries[0].payload != nil)
        let mark = try await old.invalidate(.tag("t"), in: "n", keepFor: .seconds(600))
        #expect(try await client.delete("hfc:n%m"))
        // A process that knows of no invalidation makes the next mark table.
        let new = try MemcachedTier(url: server.url())
        #expect(try await new.read(["x"], in: "n").entries[0].payload == nil)
        // One that knows the old mark table invalidates what is in its memory.
        let after = try await old.read(["x"], in: "n")
        #expect(after.entries[0].payload == nil)
        #expect(!after.marks.admits("x", since: mark))
        #expect(after.marks.admits("x", since: after.marks.current))
        #expect(try await new.read([], in: "n").marks == after.marks)
    }

    @Test func `versions and generations grow over a restart, and loads from before it are refused`() async throws {
        let server = try await TestServer.memcached()
        let tier = try MemcachedTier(url: server.url())
        #expect(try await tier.read(["x", "y"], in: "n").entries == [.absent, .absent])
        guard case .written(let first) = try await tier.write([self.write("x")], in: "n")[0] else { return }
        let mark = try await tier.invalidate(.all, in: "n", keepFor: .seconds(600))
        server.kill()
        // The server gives versions by the second in which it started.
        try await Task.sleep(for: .seconds(1.1))
        try await server.start()
        try await eventually("the tier did not come back") { (try? await tier.read(["z"], in: "n")) != nil }
        let late = try await tier.write(
            [self.write("y", if: .version(0)), self.write("x", if: .version(first))],
            in: "n"
        )
        for reply in late {
            guard case .refused = reply else {
                Issue.record("a value from before the restart was written")
                return
            }
        }
        let marks = try await tier.read([], in: "n").marks
        #expect(marks.current > mark && marks.all > mark)
        guard case .written(let next) = try await tier.write([self.write("x")], in: "n")[0] else { return }
        #expect(next > first)
        #expect(try await tier.invalidate(.tag("t"), in: "n", keepFor: .seconds(600)) > marks.current)
    }

    @Test func `a server that is away among several makes only its keys missing`() async throws {
        var servers: [TestServer] = []
        for _ in 0..<3 { servers.append(try await TestServer.memcached()) }
        let hosts = servers.map { "127.0.0.1:\($0.port)" }.joined(separator: ",")
        let tier = try MemcachedTier(url: "memcached://\(hosts)?timeout=60s&names=a,b,c")
        let keys = (0..<60).map { "key \($0)" }
        _ = try await tier.write(keys.map { self.write($0) }, in: "n")
        let ring = tier.client.ring
        let (home, away) = (ring.index(of: "hfc:n%m"), (ring.index(of: "hfc:n%m") + 1) % 3)
        servers[away].kill()
        try await eventually("the other servers were not read") {
            guard let entries = try? await tier.read(keys, in: "n").entries else { return false }
            return zip(keys, entries).allSatisfy { key, entry in
                let isAway = ring.index(of: "hfc:n:" + key.replacing(" ", with: "%20")) == away
                return (entry.payload == nil) == isAway
            }
        }
        await #expect(throws: CacheError.self) {
            _ = try await tier.remove(keys, in: "n", keepFor: .seconds(60))
        }
        // Nothing is known about a namespace without its marks.
        servers[home].kill()
        try await eventually("entries were read without marks") {
            do {
                _ = try await tier.read(keys, in: "n")
                return false
            } catch let error as CacheError {
                return error.code == .tierUnavailable
            }
        }
    }

    @Test func `hundreds of concurrent writes of one key need a few attempts each`() async throws {
        let server = try await TestServer.memcached()
        let tier = try MemcachedTier(url: server.url())
        try await withThrowingDiscardingTaskGroup { group in
            for _ in 0..<300 { group.addTask { _ = try await tier.write([self.write("x")], in: "n") } }
        }
        let statistics = try await tier.client.pools[0].send([.statistics("")]).replies[0].statistics
        #expect(try #require(statistics["cas_badval"].flatMap { Int($0) }) < 3000)
    }

    @Test func `a value that is larger than the server accepts is an error that says so`() async throws {
        let tier = try MemcachedTier(url: try await SharedServers.memcached.url())
        let large = TierWrite(key: "x", payload: Array(repeating: 0, count: 2 << 20), timeToLive: .seconds(60))
        let error = await #expect(throws: CacheError.self) {
            _ = try await tier.write([large], in: SharedServers.uniqueName("n"))
        }
        #expect(error?.code == .invalidArgument && error?.message.contains("-I") == true)
    }
}
