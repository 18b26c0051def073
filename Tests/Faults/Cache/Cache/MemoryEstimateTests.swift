// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastCache
import HoldfastSystem
import HoldfastTestSupport
import Testing

/// Fills a cache in a process of its own, and compares the estimate with the growth of the resident memory.
@Suite("The estimate of memory beside the growth of the process", .fault, .timeLimit(.minutes(15)), .serialized)
struct MemoryEstimateTests {
    enum Shape: String, CaseIterable, Codable, Sendable {
        case numbers, expiring, tagged, strings, data, records, dictionaries, objects, trees, largeArrays, byteCapacity
    }

    private struct Product: Sendable {
        let id: Int
        let name: String
        let note: String?
        let prices: [Double]
        let labels: [String]

        init(_ id: Int) {
            self.id = id
            self.name = MemoryEstimateTests.text(id, upTo: 60)
            self.note = id.isMultiple(of: 3) ? nil : MemoryEstimateTests.text(id, upTo: 400)
            self.prices = (0..<id % 20).map(Double.init)
            self.labels = (0..<id % 7).map { MemoryEstimateTests.text(id + $0, upTo: 40) }
        }
    }

    private final class Order: Sendable {
        let product: Product
        let previous: Order?

        init(_ id: Int, depth: Int) {
            self.product = Product(id)
            self.previous = depth > 0 ? Order(id + 1, depth: depth - 1) : nil
        }
    }

    private enum Tree: Sendable {
        case number(Double)
        case text(String)
        case list([Tree])
        case object([String: Tree])

        init(_ id: Int, depth: Int) {
            guard depth > 0 else {
                self = id.isMultiple(of: 2) ? .number(1) : .text(MemoryEstimateTests.text(id, upTo: 200))
                return
            }
            let children = (0..<3).map { Tree(id + $0, depth: depth - 1) }
            self = depth == 2 ? .list(children) : .object(["a": children[0], "b": children[1], "c": children[2]])
        }
    }

    /// A string whose length depends on a number.
    private static func text(_ number: Int, upTo limit: Int) -> String {
        String(repeating: "x", count: number &* 7919 % limit)
    }

    /// The resident memory of this process without mapped files, in bytes.
    private static var resident: Int {
        let status = (try? String(contentsOfFile: "/proc/self/status", encoding: .utf8)) ?? ""
        let line = status.split(separator: "\n").first { $0.hasPrefix("RssAnon:") } ?? ""
        return (Int(line.filter(\.isNumber)) ?? 0) << 10
    }

    /// Stores values, and prints the entries, the estimate and the growth.
    private static func fill<Value: Sendable>(
        _ count: Int,
        configure: (inout CacheConfiguration<String, Value>) -> Void = { _ in },
        value: (Int) -> Value
    ) throws {
        let cache = try CacheService().cache("test", of: Value.self, keyedBy: String.self) {
            $0.capacity = .entries(2 * count)
            configure(&$0)
        }
        let before = Self.resident
        for number in 0..<count { try cache.set(value(number), for: "products/europe/\(number)") }
        let growth = Self.resident - before
        let profile = cache.memoryProfile()
        print(profile.entries, profile.bytes, growth)
    }

    private static func measure(_ shape: Shape) throws {
        switch shape {
        case .numbers: try Self.fill(150_000) { $0 }
        case .expiring: try Self.fill(100_000, configure: { $0.options.timeToLive = .seconds(600) }, value: { $0 })
        case .tagged: try Self.fill(60_000, configure: { $0.options.tags = ["a", "b"] }, value: { $0 })
        case .strings: try Self.fill(40_000) { Self.text($0, upTo: 2000) }
        case .data: try Self.fill(10_000) { Data(repeating: 1, count: $0 &* 7919 % 10_000) }
        case .records: try Self.fill(50_000) { Product($0) }
        case .dictionaries:
            try Self.fill(10_000) { number in
                Dictionary(uniqueKeysWithValues: (0..<number % 40).map { ("\($0)", Self.text(number + $0, upTo: 200)) })
            }
        case .objects: try Self.fill(20_000) { Order($0, depth: 3) }
        case .trees: try Self.fill(6000) { Tree($0, depth: 3) }
        case .largeArrays: try Self.fill(20) { number in (0..<5000).map { Product(number + $0) } }
        case .byteCapacity:
            try Self.fill(60_000, configure: { $0.capacity = .bytes(32 << 20) }, value: { Self.text($0, upTo: 4000) })
        }
    }

    @Test("the estimate is within a quarter of the growth", arguments: Shape.allCases)
    func error(shape: MemoryEstimateTests.Shape) async throws {
        let result = await #expect(processExitsWith: .success, observing: [\.standardOutputContent]) {
            [shape] in try MemoryEstimateTests.measure(shape)
        }
        let output = String(decoding: result?.standardOutputContent ?? [], as: UTF8.self)
        let numbers = output.split(whereSeparator: \.isWhitespace).compactMap { Int($0) }
        try #require(numbers.count == 3, "\(output)")
        let error = Double(numbers[1]) / Double(numbers[2]) - 1
        print("\(shape): \(numbers[0]) entries, estimate \(numbers[1]), growth \(numbers[2]), error \(error)")
        #expect(abs(error) < 0.25)
    }

    @Test("a profile of a million entries in as many groups is bounded, while another task changes them")
    func million() async throws {
        let cache = try CacheService().cache("test", of: String.self, keyedBy: String.self) {
            $0.capacity = .entries(2_000_000)
        }
        for number in 0..<1_000_000 { try cache.set(Self.text(number, upTo: 100), for: "\(number)/a") }
        try await withThrowingDiscardingTaskGroup { group in
            group.addTask {
                for number in 0..<50_000 { try cache.set(Self.text(number + 1, upTo: 100), for: "\(number)/a") }
            }
            let start = ContinuousClock.now
            let profile = cache.memoryProfile()
            print("a profile of \(profile.entries) entries measured \(profile.examined) in \(.now - start)")
            #expect(profile.entries == 1_000_000 && (9900...10_000).contains(profile.examined))
            #expect(profile.groups.count == 65 && profile.json.text.utf8.count < 10_000)
            #expect(abs(Double(profile.bytes) / Double(cache.statistics().bytes) - 1) < 0.05)
        }
    }
}
