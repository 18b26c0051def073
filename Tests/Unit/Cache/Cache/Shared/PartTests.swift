// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import HoldfastCache
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("Shared values that are made of shared values", .timeLimit(.minutes(15)))
struct PartTests {
    enum Read: CaseIterable { case value, values, get, earlierLoad }

    @Test("a process that has missed a message shares no value with an old part", arguments: Read.allCases)
    func missedMessage(read: Read) throws {
        try simulateNodes(2) { shared, nodes in
            let pages: [SharedCache<String, String>] = try nodes.map { try $0.caches.sharedCache("pages") }
            let products = nodes[1].cache
            let first = Task.simulated {
                try await products.value(for: "a", tags: ["a"]) {
                    try await shared.clock.sleep(for: .seconds(1))
                    return "old"
                }
            }
            try await shared.clock.sleep(for: .seconds(read == .earlierLoad ? 0.5 : 2))
            shared.bus.lose(next: 100)
            try await nodes[0].caches.invalidate(tag: "a")
            _ = try await pages[1].value(for: "page") {
                switch read {
                case .value, .earlierLoad: try await products.value(for: "a", tags: ["a"]) { "new" }
                case .values:
                    try await products.values(
                        for: ["a"],
                        options: products.options.with { $0.tags = ["a"] },
                        loader: { _ in ["a": "new"] }
                    )["a"] ?? ""
                case .get: try await products.get("a") ?? "new"
                }
            }
            let confirmed = pages[0].options.with { $0.consistency = .confirmed }
            #expect(try await pages[0].value(for: "page", options: confirmed) { "new" } == "new")
            _ = try await first.value
        }
    }
}
