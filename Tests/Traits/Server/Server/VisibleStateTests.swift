// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Holdfast
import HoldfastAccess
import HoldfastCache
import HoldfastCore
import HoldfastViews
import HoldfastSystem
import Hummingbird
import NIOCore
import Testing

@testable import HoldfastServer

extension SurveyFeed.Snapshot {
    /// Adds a complete read.
    fileprivate mutating func read(_ locks: [ResourceStatus], atSecond second: Int64) {
        (self.overview, self.isComplete, self.problem) = (LockOverview(locks), true, nil)
        self.history.add(self.overview, at: second * 1_000_000_000, clock: "")
    }
}

/// A lock whose holder and waiter are labels; the waiter keeps the grant of its label.
private func lock(_ name: String, heldBy holder: String = "job", waiter: String? = nil) throws -> ResourceStatus {
    func owner(_ label: String) -> OwnerID {
        let process = ProcessIdentity(instance: UInt64(label.count), host: "vm", pid: 1, started: 1, program: "worker")
        return OwnerID(process: process, serial: 1, label: label)
    }
    return ResourceStatus(
        resource: try Resource(name),
        holders: [
            Holder(
                reference: holder,
                owner: owner(holder),
                mode: .exclusive,
                fencingToken: nil,
                heldFor: nil,
                remaining: nil
            )
        ],
        waiters: [waiter].compactMap(\.self).map {
            Waiter(reference: "\($0) waits", owner: owner($0), mode: .exclusive, waitingFor: .seconds(1), holding: [$0])
        }
    )
}

private func viewer(of pattern: ResourcePattern? = nil) -> Caller {
    let rule = AccessRule(.viewer, locks: pattern.map { [$0] }, caches: pattern.map { [$0] })
    return Caller(client: AccessClient(name: "viewer", rules: [rule]), address: "", program: "test")
}

@Suite("What a client with limited names sees")
struct VisibleStateTests {
    private static func page(_ query: String, of snapshot: SurveyFeed.Snapshot, for caller: Caller) throws -> String {
        let head = HTTPRequest(method: .get, scheme: "http", authority: "localhost", path: "/state?\(query)")
        let query = try DashboardQuery(Request(head: head, body: RequestBody(buffer: ByteBuffer())))
        return DashboardView(state: snapshot.visible(to: caller), query: query, interval: .seconds(1)).json.text
    }

    @Test func `why reads its lock anew, and a team learns only of its own failures`() async throws {
        try await withLockService(store: MemoryStore()) { locks in
            let feed = SurveyFeed(locks: locks, interval: .seconds(600))
            let snapshot = try await feed.latest()
            let lease = try await locks.acquire("shop/stock")
            #expect(try await feed.latest(including: lease.resource).overview.holders == 1)
            try? await locks.withLock(lease.resource, waitingAtMost: .milliseconds(1)) { _ in }
            var seen = Observations()
            seen.caches = .seen(TierStatus(processes: [ProcessReport(of: locks)]))
            let subjects = (["shop/*", "other/*"] as [ResourcePattern]).map { pattern in
                let client = AccessClient(name: "team", rules: [AccessRule(.viewer, locks: [pattern])])
                let state = snapshot.visible(to: Caller(client: client, address: "", program: "test"))
                return HealthVerdict(state.visible(seen)).problems.map(\.subject)
            }
            #expect(subjects == [[.lock("shop/stock")], []])
            await lease.release()
        }
    }

    @Test("Above the limit, totals are whole, lists say that they are not, and no held lock is called free")
    func limit() async throws {
        try await withLockService(store: MemoryStore()) { locks in
            var leases: [Lease] = []
            for number in 0..<10 { leases.append(try await locks.acquire("job/\(number)")) }
            let feed = SurveyFeed(locks: locks, interval: .seconds(600), limit: 3)
            let snapshot = try await feed.latest()
            #expect(snapshot.overview.resources.count == 3 && snapshot.visible(to: viewer()).coverage.kind == .partial)
            #expect(try Self.page("", of: snapshot, for: viewer()).contains(#""locks":10,"holders":10"#))
            for lease in leases {
                #expect(!snapshot.visible(to: viewer()).why(lease.resource).joined().contains("No lock named"))
                #expect(try await feed.latest(including: lease.resource).overview.statuses[lease.resource] != nil)
            }
            #expect(try await feed.latest(matching: "job/9").visible(to: viewer()).coverage.kind == .complete)
            for lease in leases { await lease.release() }
        }
    }

    @Test(
        "The page is the same with and without the hidden locks",
        arguments: ["list=holders", "list=waiters", "list=blockers", "lock=own/a", "lock=own/b", "lock=other"]
    )
    func hiddenLocks(_ query: String) throws {
        // A deadlock through a hidden lock.
        let own = [try lock("own/a", heldBy: "a", waiter: "bb"), try lock("own/b", heldBy: "bb", waiter: "ccc")]
        var (alone, shared) = (SurveyFeed.Snapshot(), SurveyFeed.Snapshot())
        alone.read([], atSecond: 1)
        alone.read(own, atSecond: 2)
        shared.read([try lock("other", heldBy: "secret")], atSecond: 1)
        shared.read(own + [try lock("other", heldBy: "ccc", waiter: "a")], atSecond: 2)
        #expect(shared.overview.deadlocks.count == 1)
        let page = try Self.page(query, of: shared, for: viewer(of: "own/*"))
        #expect(page == (try Self.page(query, of: alone, for: viewer(of: "own/*"))))
        #expect(page.contains("own/a") && !page.contains("No lock named"))
    }

    @Test("Only a complete and current read shows that a lock is free")
    func free() throws {
        var snapshot = SurveyFeed.Snapshot()
        #expect(try !Self.page("lock=a+b", of: snapshot, for: viewer()).contains("No lock named"))
        snapshot.read([], atSecond: 1)
        #expect(try Self.page("lock=a+b", of: snapshot, for: viewer()).contains("No lock named 'a b'"))
        snapshot.problem = "cannot read other"
        #expect(try !Self.page("lock=a+b", of: snapshot, for: viewer()).contains("No lock named"))
        #expect(try !Self.page("", of: snapshot, for: viewer(of: "own/*")).contains("other"))
    }

    @Test("Caches are hidden as locks are")
    func caches() throws {
        let service = try CacheService()
        let caches = try ["own", "other"].map { try service.cache($0, of: String.self, keyedBy: Int.self) }
        func names(for caller: Caller) -> [String]? {
            SurveyFeed.Snapshot().visible(to: caller).report(of: service)?.caches.keys.sorted()
        }
        #expect(names(for: viewer()) == ["other", "own"])
        #expect(names(for: viewer(of: "own*")) == ["own"])
        #expect(names(for: viewer(of: "none")) == nil)
        withExtendedLifetime(caches) {}
    }
}

@Suite("No event is lost without a gap")
struct EventCursorTests {
    /// A client that notes ids as a browser does.
    private struct Client {
        var cursor = EventCursor(lastEvent: nil, pattern: "*", interval: .seconds(1))
        var caller = viewer()
        var id: String?

        /// The names of the new events, and for a gap its reason.
        mutating func events(in snapshot: SurveyFeed.Snapshot) -> [String] {
            let text = self.cursor.events(in: snapshot, for: self.caller)
            self.id = text.matches(of: /id: ?(\S+)\n/).last.map { String($0.output.1) } ?? self.id
            return text.matches(of: /event: (\w+)\ndata: (?:\{"reason":"(\w+))?/).map { String($0.2 ?? $0.1) }
        }

        mutating func reconnect() { self.cursor = EventCursor(lastEvent: self.id, pattern: "*", interval: .seconds(1)) }
    }

    private var snapshot = SurveyFeed.Snapshot()
    private var client = Client()

    init() {
        self.snapshot.read([], atSecond: 0)
        #expect(self.client.events(in: self.snapshot).isEmpty)
    }

    @Test("A client continues, also before its first event")
    mutating func continues() throws {
        self.snapshot.read([try lock("a")], atSecond: 1)
        self.snapshot.read([], atSecond: 2)
        self.client.reconnect()
        #expect(self.client.events(in: self.snapshot) == ["acquired", "ended"])
        self.client.reconnect()
        #expect(self.client.events(in: self.snapshot).isEmpty)
    }

    @Test("More changes than are kept, in one read or for a slow client", arguments: [1, 11])
    mutating func overflow(reads: Int) throws {
        let locks = try (0..<1100).map { try lock("batch/\($0)") }
        for read in 1...reads { self.snapshot.read(Array(locks.prefix(read * 1100 / reads)), atSecond: Int64(read)) }
        let events = self.client.events(in: self.snapshot)
        #expect(events.first == "overflow" && events.count == 1001)
        self.client.reconnect()
        #expect(self.client.events(in: self.snapshot).isEmpty)
    }

    @Test("An id of another server, or none at all", arguments: ["x-1-0", "", "OWN-2-0", "OWN-1-9223372036854775807"])
    mutating func unknown(id: String) throws {
        self.client.id = id.replacing("OWN", with: try #require(self.client.id).prefix { $0 != "-" })
        self.client.reconnect()
        #expect(self.client.events(in: self.snapshot) == ["unknownID"])
    }

    @Test("A time in which nobody read the store, though nothing seems to have changed")
    mutating func unread() {
        for second: Int64 in [5, 6, 7] { self.snapshot.read([], atSecond: second) }
        self.client.reconnect()
        #expect(self.client.events(in: self.snapshot) == ["unread"])
        self.snapshot.read([], atSecond: 8)
        self.client.reconnect()
        #expect(self.client.events(in: self.snapshot).isEmpty)
    }

    @Test("An outage is announced once, and a gap follows it", arguments: [false, true])
    mutating func outage(reconnects: Bool) throws {
        self.snapshot.problem = "cut off"
        #expect(self.client.events(in: self.snapshot) == ["unavailable"])
        #expect(self.client.events(in: self.snapshot).isEmpty)
        if reconnects { self.client.reconnect() }
        self.snapshot.read([try lock("a")], atSecond: 1)
        #expect(self.client.events(in: self.snapshot) == (reconnects ? ["unknownID"] : ["outage", "acquired"]))
    }

    @Test("A store that does not answer the first read")
    func firstRead() throws {
        var (snapshot, client) = (SurveyFeed.Snapshot(), Client())
        snapshot.problem = "cut off"
        #expect(client.events(in: snapshot) == ["unavailable"])
        snapshot.read([try lock("a")], atSecond: 1)
        #expect(client.events(in: snapshot) == ["outage"])
    }

    @Test("Events follow changed rules")
    mutating func rules() throws {
        self.client.caller = viewer(of: "own/*")
        self.snapshot.read([try lock("own/a"), try lock("other")], atSecond: 1)
        #expect(self.client.events(in: self.snapshot) == ["accessChanged", "acquired"])
    }
}
#endif
