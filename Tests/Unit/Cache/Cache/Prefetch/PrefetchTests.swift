// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastTesting
import Testing

@Suite("Prediction of reads")
struct AccessPredictorTests {
    @Test("keys that are read together are predicted after two times")
    func together() {
        var predictor = AccessPredictor<String>(capacity: 100)
        var predictions: [[String]] = []
        for round in 0..<4 {
            predictions.append(predictor.read("page").sorted())
            for key in ["title", "price", "other \(round)"] { _ = predictor.read(key) }
        }
        #expect(predictions == [[], [], ["price", "title"], ["price", "title"]])
    }

    @Test("a sequence is predicted from its second key on, also between other reads")
    func sequence() {
        var predictor = AccessPredictor<Int>(capacity: 100) { $0 < 13 ? $0 + 1 : nil }
        #expect(predictor.read(10) == [])
        #expect(predictor.read(500) == [])
        #expect(predictor.read(11) == [12, 13])
        #expect(predictor.read(12) == [13])
    }

    @Test("while predictions do not come true, few are made, until they do again")
    func precision() {
        var predictor = AccessPredictor<Int>(capacity: 100) { $0 + 1 }
        // Pairs that never go on.
        var predicted = 0
        for number in 0..<20_000 {
            for key in [number * 10, number * 10 + 1] {
                let likely = predictor.read(key)
                predicted += likely.count
                for key in likely { predictor.loadedAhead(key) }
            }
        }
        #expect(predictor.precision < 0.1 && predicted < 10_000, "\(predicted)")
        // One long sequence.
        predicted = 0
        for key in 1_000_000..<1_100_000 {
            let likely = predictor.read(key)
            predicted += likely.count
            for key in likely { predictor.loadedAhead(key) }
        }
        #expect(predictor.precision > 0.5 && predicted > 50_000, "\(predicted)")
    }
}

@Suite("Loading ahead", .timeLimit(.minutes(15)))
struct PrefetcherTests {
    @Test("the parts of a page are loaded when the page is read, once, and without delaying it")
    func parts() async throws {
        try await withCache(of: Int.self) { cache in
            let loaded = Kept<[String]>()
            let loading = cache.withBatchLoader { keys in
                loaded.add(keys.sorted())
                return Dictionary(uniqueKeysWithValues: keys.map { ($0, 1) })
            }
            let prefetcher = Prefetcher(loading)
            for _ in 0..<2 {
                for key in ["page", "title", "price"] { _ = try await prefetcher.value(for: key) }
                cache.invalidateAll()
            }
            #expect(loaded.all.count == 6)
            _ = try await prefetcher.value(for: "page")
            #expect(await eventually { cache.contains("title") && cache.contains("price") })
            #expect(loaded.all.count == 8 && loaded.all.contains(["price", "title"]))
            for key in ["title", "price"] { _ = try await prefetcher.value(for: key) }
            #expect(loaded.all.count == 8 && prefetcher.precision == 1)
        }
    }

    @Test("a key without a value is not found, and a failed load ahead disturbs nobody")
    func failures() async throws {
        try await withCache(of: Int.self) { (cache) async throws in
            var options = Prefetcher<String, Int>.Options()
            options.following = { $0 + "x" }
            let calls = Counter()
            let loading = cache.withBatchLoader { keys in
                calls.next()
                if keys.contains("axx") { throw Failure() }
                return keys == ["none"] ? [:] : Dictionary(uniqueKeysWithValues: keys.map { ($0, 1) })
            }
            let prefetcher = Prefetcher(loading, options: options)
            await #expect(throws: NotFound.self) { try await prefetcher.value(for: "none") }
            for key in ["a", "ax"] { #expect(try await prefetcher.value(for: key) == 1) }
            #expect(await eventually { calls.value == 4 })
            #expect(!cache.contains("axx"))
        }
    }
}
