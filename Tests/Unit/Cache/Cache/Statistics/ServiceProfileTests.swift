// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastRuntime
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("Profiles of services", .timeLimit(.minutes(15)))
struct ServiceProfileTests {
    /// The milliseconds of each `CACHE GROUP STEP`.
    private static func times(_ profile: ServiceProfile) -> [String: Int64] {
        Dictionary(
            uniqueKeysWithValues: profile.time.rows.map {
                ("\($0.cache ?? "locks") \($0.group) \($0.step.rawValue)", $0.total.nanoseconds / 1_000_000)
            }
        )
    }

    private static func read(_ key: String, on node: Node, taking time: Duration, clock: ManualClock) async throws {
        _ = try await node.cache.value(for: key) {
            try await clock.sleep(for: time)
            return "value"
        }
    }

    // MARK: - Time

    @Test func `the steps of a load add up to the time of its caller, and a second caller is in the local queue`()
        throws
    {
        try simulateNodes(1) { shared, nodes in
            let (node, clock) = (nodes[0], shared.clock)
            shared.tier.fault = .delay(.milliseconds(10))
            async let profile = node.caches.profile(for: .seconds(5))
            try await clock.settle()
            let start = clock.now
            async let first: Void = Self.read("user/1", on: node, taking: .seconds(1), clock: clock)
            async let second: Void = Self.read("user/1", on: node, taking: .seconds(1), clock: clock)
            _ = try await (first, second)
            let elapsed = start.duration(to: clock.now)
            try await Self.read("user/1", on: node, taking: .seconds(1), clock: clock)
            try await node.locks.withLock("invoices/1") { _ in }
            let result = try await profile
            let times = Self.times(result)
            // The lock of the load is not among the locks as well.
            let steps = ["tier", "store", "loader", "codec", "local_queue"]
            #expect(Set(times.keys) == Set(steps.map { "test user \($0)" } + ["locks invoices store"]))
            #expect(times["test user tier"] == 30 && times["test user loader"] == 1000)
            let rows = result.time.rows.filter { $0.cache == "test" }
            #expect(rows.filter { $0.step != .localQueue }.map(\.total).reduce(.zero, +) == elapsed)
            #expect(rows.first { $0.step == .localQueue }?.total == elapsed)
            #expect(result.duration == .seconds(5) && result.memory.map(\.entries) == [1])
        }
    }

    @Test func `the wait for another process includes the reads of the tier during it`() throws {
        let configure: @Sendable (inout CacheConfiguration<String, String>) -> Void = { $0.group = { _ in "tenant" } }
        try simulateNodes(2, configure: configure) { shared, nodes in
            let clock = shared.clock
            shared.tier.fault = .delay(.milliseconds(10))
            async let holder: Void = Self.read("k", on: nodes[0], taking: .seconds(3), clock: clock)
            try await clock.sleep(for: .seconds(1))
            async let profile = nodes[1].caches.profile(for: .seconds(5))
            try await clock.settle()
            let start = clock.now
            try await Self.read("k", on: nodes[1], taking: .seconds(3), clock: clock)
            let elapsed = start.duration(to: clock.now)
            try await holder
            let result = try await profile
            #expect(result.time.rows.map(\.total).reduce(.zero, +) == elapsed)
            #expect(Self.times(result)["test tenant other_holders"] ?? 0 >= 2000)
            #expect(result.time.rows.allSatisfy { $0.group == "tenant" && $0.step != .loader })
        }
    }

    @Test func `the groups of a batch share its time, and a loader that hangs counts up to the end`() throws {
        try simulate { clock in
            let service = try CacheService(clock: clock)
            let cache = try service.cache("local", of: Int.self, keyedBy: String.self)
            let holdfast = HoldfastService(
                locks: try LockService(store: MemoryStore(clock: clock), clock: clock),
                caches: service
            )
            try await withCacheService(service) { _ in
                try await withThrowingTaskGroup(of: Void.self) { group in
                    group.addTask { try await holdfast.locks.run() }
                    async let profile = holdfast.profile(for: .seconds(5))
                    try await clock.sleep(for: .seconds(1))
                    try await holdfast.locks.withLock("nightly") { _ in }
                    _ = try await cache.values(for: ["a:1", "a:2", "a:3", "b:1"]) { keys, _ in
                        try await clock.sleep(for: .seconds(6))
                        return Dictionary(uniqueKeysWithValues: keys.map { ($0, 1) })
                    }
                    let expected: [String: Int64] = [
                        "local a loader": 3000, "local b loader": 1000, "locks nightly store": 0,
                    ]
                    #expect(Self.times(try await profile) == expected)
                    group.cancelAll()
                }
            }
        }
    }

    @Test func `zero measures only memory, and a duration out of range is refused`() async throws {
        let service = try CacheService(clock: ManualClock())
        try service.cache("local", of: String.self, keyedBy: String.self).set("value", for: "key")
        let profile = try await service.profile(for: .zero)
        #expect(profile.memory.map(\.entries) == [1] && profile.time.rows.isEmpty && profile.network.rows.isEmpty)
        #expect(!profile.description.contains("Time"))
        let error = await #expect(throws: CacheError.self) { try await service.profile(for: .seconds(-1)) }
        #expect(error?.code == .invalidArgument)
    }

    // MARK: - JSON, sums and text

    private static let sample = """
        {"version":1,"processes":["shop[41]@web-1"],"duration_s":10.000000000,"truncated":false,"memory":[{"cache":"products",\
        "entries":2,"bytes":900,"capacity":{"limit":100,"unit":"entries"},"examined":2,"incomplete":0,\
        "groups":[{"name":"user","entries":2,\
        "bytes":900}],"largest":[{"key":"user/7","bytes":600}]}],"time":[{"cache":"products","group":"user","step":"loader",\
        "count":3,"total_s":1.500000000,"longest_s":0.700000001},{"cache":"products","group":"user","step":"tier","count":1000,\
        "total_s":0.500000000,"longest_s":0.002000000},{"cache":null,"group":"invoices","step":"other_holders","count":1,\
        "total_s":0.400000000,"longest_s":0.400000000}],"network":[{"client":"zookeeper","commands":9,"round_trips":6,\
        "sent_bytes":1536,"received_bytes":480,"estimated":true}]}
        """

    @Test func `JSON is read and written unchanged, and what a later version adds does no harm`() throws {
        let profile = try #require(ServiceProfile(json: Self.sample))
        #expect(profile.json == Self.sample)
        #expect(ServiceProfile(json: Self.sample.replacing("{", with: #"{"later":[{"a":1}],"#)) == profile)
        let later = ServiceProfile(json: Self.sample.replacing("loader", with: "replicas"))
        #expect(later?.time.rows.first?.step.rawValue == "replicas")
    }

    @Test func `damaged JSON is refused`() {
        let changes: [[String]] = [
            [#""version":1"#, #""version":2"#], [#""count":3"#, #""count":-3"#], [#""count":3"#, #""count":1e99"#],
            ["1.500000000", "1e300"], ["1.500000000", "-1"], ["null", "7"], [#""time":["#, #""time":[1,"#],
            [#""network""#, #""net""#], [#""entries":2"#, #""entries":"2""#],
            ["web-1", String(repeating: "x", count: 1 << 20)],
        ]
        for change in changes {
            #expect(ServiceProfile(json: Self.sample.replacing(change[0], with: change[1])) == nil, "\(change[0])")
        }
    }

    @Test func `JSON that is cut off is refused`() {
        for length in 0..<Self.sample.count { #expect(ServiceProfile(json: String(Self.sample.prefix(length))) == nil) }
    }

    @Test func `the profiles of processes add up, and huge figures do not overflow`() throws {
        let profile = try #require(ServiceProfile(json: Self.sample))
        let sum = ServiceProfile(adding: [profile, profile])
        #expect(sum.processes.count == 2 && sum.duration == .seconds(10))
        let memory = try #require(sum.memory.first)
        #expect(
            sum.memory.count == 1 && memory.entries == 4 && memory.bytes == 1800 && memory.capacity == .entries(200)
        )
        #expect(memory.groups.map(\.bytes) == [1800] && memory.largest.map(\.bytes) == [600])
        #expect(sum.time.rows.map(\.count) == [6, 2000, 2] && sum.time.rows[0].total == .seconds(3))
        #expect(sum.time.rows[0].longest == profile.time.rows[0].longest)
        #expect(sum.network.rows.map(\.sentBytes) == [3072])

        var json = Self.sample.replacing("1.500000000", with: "9e9")
        for number in ["3", "9", "900", "100"] {
            for end in [",", "}"] { json = json.replacing(":\(number)\(end)", with: ":\(Int.max)\(end)") }
        }
        let huge = ServiceProfile(adding: Array(repeating: try #require(ServiceProfile(json: json)), count: 3))
        #expect(huge.time.rows[0].count == .max && huge.network.rows[0].commands == .max)
        #expect(ServiceProfile(json: huge.json) != nil && huge.description.contains("\(Int.max)"))
    }

    @Test func `a large profile is folded before caches are left out`() throws {
        var profile = try #require(ServiceProfile(json: Self.sample))
        profile.time = TimeProfile(
            adding: (0..<600).map {
                TimeProfile.Row(cache: "cache-\($0 % 60)", group: "\($0)", step: .tier, duration: .seconds($0))
            }
        )
        #expect(profile.fitting(bytes: 100_000) == profile)
        let folded = profile.fitting(bytes: 20_000)
        #expect(folded.isTruncated && folded.json.utf8.count <= 20_000)
        #expect(folded.time.rows.map(\.count).reduce(0, +) == 600)
        #expect(folded.memory.first?.groups.map(\.bytes) == [900])
        let cut = profile.fitting(bytes: 4096)
        #expect(cut.json.utf8.count <= 4096 && cut.time.rows.first?.cache == "cache-59")
        #expect(ServiceProfile(json: cut.json) == cut)
    }

    @Test func `the text has tables, and no control character of a name`() throws {
        let text = try #require(ServiceProfile(json: Self.sample)).description
        #expect(text.hasPrefix("Profile of shop[41]@web-1\n\nMemory\n"))
        let tables = """
            Time, over 10.0 s
            CACHE     GROUP     STEP           COUNT     TOTAL  SHARE      MEAN   LONGEST
            products  user      loader             3    1.50 s    75%  500.0 ms  700.0 ms
            products  user      tier            1000  500.0 ms    25%  500.0 us    2.0 ms
            (locks)   invoices  other holders      1  400.0 ms   100%  400.0 ms  400.0 ms

            Network, over 10.0 s
            CLIENT     COMMANDS  ROUND TRIPS      SENT  RECEIVED
            zookeeper         9           ~6  ~1.5 KiB    ~480 B
            """
        #expect(text.hasSuffix(tables), "\(text)")
        var json = Self.sample
        for name in ["shop", "products", "user", "loader", "zookeeper"] {
            json = json.replacing(name, with: #"\u001b[2J"#)
        }
        #expect(try !#require(ServiceProfile(json: json)).description.contains("\u{1B}"))
    }
}
