// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastKit
import Synchronization

/// The value of all caches.
private struct Order: Codable, Sendable {
    struct Line: Codable, Sendable {
        let article: Int
        let name: String
        let price: Double
    }

    static let small = Order(lineCount: 2)
    /// About 90 KB of JSON.
    static let large = Order(lineCount: 1500)

    let lines: [Line]

    init(lineCount: Int) {
        self.lines = (0..<lineCount).map { Line(article: $0, name: "article number \($0)", price: Double($0) + 0.95) }
    }
}

/// Caches with default settings, whose loaders and writers return at once.
struct CacheCases: Sendable {
    private static let dictionary = Mutex<[Int: Order]>([:])
    /// Calls of some nanoseconds are repeated, so that the clock of the loop does not count.
    private static let repeats = 100

    let caches: CacheService
    let prefix: String
    let journal: String

    func all() throws -> [Case] { try self.local() + self.shared() + self.writing() + self.codec() }

    private func local() throws -> [Case] {
        let floor = Case.Floor.case(name: "dictionary under a mutex")
        let cache = try self.caches.cache("\(self.prefix)-local", of: Order.self, keyedBy: Int.self)
        let batches = cache.withBatchLoader(Self.loader(of: .small))
        return [
            Case(name: "dictionary under a mutex", floor: .none, items: Self.repeats) { _ in
                for key in 0..<Self.repeats { Self.dictionary.withLock { $0[key] = .small } }
            },
            Case(name: "local hit", floor: floor, items: Self.repeats) { _ in
                for key in 1...Self.repeats { _ = try await cache.value(for: -key) { .small } }
            },
            Case(name: "local miss", floor: floor) { _ = try await cache.value(for: $0 * 1000) { .small } },
            Case(name: "local set", floor: floor, items: Self.repeats) { _ in
                for key in 1...Self.repeats { try cache.set(.small, for: -key) }
            },
            Case(name: "local miss, each of 1000", floor: floor, items: 1000, taskCounts: [1]) {
                _ = try await batches.values(for: Array($0 * 1000..<($0 + 1) * 1000))
            },
        ]
    }

    private func shared() throws -> [Case] {
        let (one, two) = (Case.Floor.commands(count: 1), Case.Floor.commands(count: 2))
        let cache = try self.sharedCache("small").withBatchLoader(Self.loader(of: .small))
        let large = try self.sharedCache("large").withBatchLoader(Self.loader(of: .large))
        return [
            Case(name: "shared hit", floor: .case(name: "local hit"), items: Self.repeats) { _ in
                for key in 1...Self.repeats { _ = try await cache.value(for: -key) }
            },
            Case(name: "shared confirmed read", floor: one) {
                _ = try await cache.get(-1 - $0 % 100, consistency: .confirmed)
            },
            Case(name: "shared miss", floor: two) { _ = try await cache.value(for: $0 * 1000) },
            Case(name: "shared miss, each of 1000", floor: two, items: 1000, taskCounts: [1]) {
                _ = try await cache.values(for: Array($0 * 1000..<($0 + 1) * 1000))
            },
            Case(name: "shared set", floor: one) { try await cache.set(.small, for: $0 % 1000) },
            Case(name: "shared update", floor: two) { _ = try await cache.update($0 % 1000) { _ in .small } },
            Case(name: "shared remove", floor: one) { try await cache.remove($0 % 1000) },
            Case(name: "shared invalidation of a tag", floor: one) {
                try await cache.invalidate(tag: "tag \($0 % 1000)")
            },
            Case(name: "shared set, 90 KB", floor: .case(name: "encoding 90 KB"), taskCounts: [1]) { _ in
                try await large.set(.large, for: 1)
            },
            Case(name: "shared confirmed read, 90 KB", floor: .case(name: "decoding 90 KB"), taskCounts: [1]) { _ in
                _ = try await large.get(1, consistency: .confirmed)
            },
        ]
    }

    private func writing() throws -> [Case] {
        let through = try self.sharedCache("through") { $0.writing = .through { _ in } }
        let behind = try self.sharedCache("behind") {
            $0.writing = .behind(NoDatabase(), journal: FileWriteJournal(directory: self.journal))
        }
        let floor = Case.Floor.case(name: "shared set")
        return [
            Case(name: "write-through", floor: floor) { try await through.writeToSource(.small, for: $0 % 1000) },
            Case(name: "write-behind", floor: floor) { try await behind.writeToSource(.small, for: $0 % 1000) },
        ]
    }

    private func codec() throws -> [Case] {
        try [("120 bytes", Order.small), ("90 KB", .large)].flatMap { size, order in
            let codec = JSONCacheCodec<Order>()
            let bytes = try codec.encode(order)
            return [
                Case(name: "Foundation encoding \(size)", floor: .none, taskCounts: [1]) { _ in
                    let encoder = JSONEncoder()
                    encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
                    _ = try encoder.encode(order)
                },
                Case(name: "Foundation decoding \(size)", floor: .none, taskCounts: [1]) { _ in
                    _ = try JSONDecoder().decode(Order.self, from: Data(bytes))
                },
                Case(name: "encoding \(size)", floor: .case(name: "Foundation encoding \(size)"), taskCounts: [1]) {
                    _ in
                    _ = try codec.encode(order)
                },
                Case(name: "decoding \(size)", floor: .case(name: "Foundation decoding \(size)"), taskCounts: [1]) {
                    _ in
                    _ = try codec.decode(bytes[...])
                },
            ]
        }
    }

    private func sharedCache(_ name: String, configure: (inout CacheConfiguration<Int, Order>) -> Void = { _ in })
        throws
        -> SharedCache<Int, Order>
    {
        try self.caches.sharedCache("\(self.prefix)-\(name)", configure: configure)
    }

    private static func loader(of order: Order) -> @Sendable ([Int]) -> [Int: Order] {
        { keys in Dictionary(uniqueKeysWithValues: keys.map { ($0, order) }) }
    }
}

private struct NoDatabase: CacheWriter {
    func write(_ changes: [CacheChange<Int, Order>]) {}
}
