// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@Suite("A key that is invalidated faster than it is loaded", .timeLimit(.minutes(15)))
struct BusyTagTests {
    enum Change: CaseIterable { case tag, tagOfLoader, inheritedTag, key, everything }

    /// A table whose query takes a second, and returns its version at the beginning.
    private final class Table: Sendable {
        let version = Counter()
        let running = Mutex<[Int: Int]>([:])
        let mostAtOnce = Mutex(0)

        func query(from process: Int, on clock: ManualClock) async throws -> String {
            let version = self.version.value
            self.running.withLock { running in
                running[process, default: 0] += 1
                self.mostAtOnce.withLock { $0 = max($0, running[process, default: 0]) }
            }
            defer { self.running.withLock { $0[process, default: 0] -= 1 } }
            try await clock.sleep(for: .seconds(1))
            return String(version)
        }
    }

    @Test(arguments: Change.allCases, [70, 430])
    func `a read takes about two loads, and gets no older value`(change: Change, readEvery pause: Int) throws {
        try simulateNodes(5) { shared, nodes in
            let table = Table()
            let options = tenSeconds.with { $0.tags = change == .tag ? ["t"] : [] }
            let parts = try nodes.map { try $0.caches.cache("parts", of: Int.self, keyedBy: Int.self) }
            let durations = Kept<Duration>()
            @Sendable func read(in process: Int) async throws {
                let start = shared.clock.now
                let least = table.version.value
                let value = try await nodes[process].cache.value(for: "k", options: options) {
                    context in
                    if change == .tagOfLoader { context.tags = ["t"] }
                    if change == .inheritedTag { _ = try await parts[process].value(for: 1, tags: ["t"]) { 1 } }
                    return try await table.query(from: process, on: shared.clock)
                }
                #expect(try #require(Int(value)) >= least)
                durations.add(start.duration(to: shared.clock.now))
            }
            try await withThrowingDiscardingTaskGroup { group in
                for time in stride(from: 0, to: 12_000, by: 10) {
                    if time.isMultiple(of: 100) {
                        table.version.next()
                        switch change {
                        case .key: try await nodes[0].cache.remove("k")
                        case .everything: try await nodes[0].cache.invalidateAll()
                        default: try await nodes[0].cache.invalidate(tag: "t")
                        }
                    }
                    try await shared.clock.sleep(for: .milliseconds(5))
                    if time.isMultiple(of: pause) { group.addTask { try await read(in: time / pause % 5) } }
                    try await shared.clock.sleep(for: .milliseconds(5))
                }
            }
            #expect(try #require(durations.all.max()) <= .milliseconds(2300))
            if change != .key, change != .everything { #expect(table.mostAtOnce.withLock { $0 } == 1) }
        }
    }

    @Test func `a caller gets its value after an outdated load that hangs`() throws {
        try simulateNodes(1) { shared, nodes in
            @Sendable func read(taking seconds: Int) async throws -> String {
                try await nodes[0].cache.value(for: "k", tags: ["t"]) {
                    try await shared.clock.sleep(for: .seconds(seconds))
                    return "\(seconds)"
                }
            }
            async let _ = read(taking: 3600)
            try await shared.clock.sleep(for: .seconds(1))
            try await nodes[0].cache.invalidate(tag: "t")
            #expect(try await read(taking: 5) == "5")
        }
    }

    @Test func `one invalidation during a stampede costs one more load`() throws {
        try simulateNodes(5) { shared, nodes in
            let runs = Counter()
            @Sendable func read(_ node: Node) async throws -> String {
                try await node.cache.value(for: "k", tags: ["t"]) {
                    let run = runs.next()
                    try await shared.clock.sleep(for: .seconds(20))
                    return String(run)
                }
            }
            try await withThrowingDiscardingTaskGroup { group in
                group.addTask { () throws in #expect(try await read(nodes[0]) == "1") }
                try await shared.clock.sleep(for: .seconds(1))
                try await nodes[0].cache.invalidate(tag: "t")
                // This caller waits for both loads, which together take longer than the hard timeout.
                group.addTask { () throws in #expect(try await read(nodes[0]) == "2") }
                try await shared.clock.sleep(for: .seconds(15))
                for node in nodes {
                    group.addTask { () throws in #expect(try await read(node) == "2") }
                }
            }
            #expect(runs.value == 2)
        }
    }
}
