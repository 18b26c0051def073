// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTiers
import Synchronization

extension TierContract {
    private static let long: Duration = .seconds(60)

    /// Invalidations.
    static let invalidations: [Case] = [
        Case("Each invalidation returns a higher mark than all before, whatever its scope") { bench in
            var last: UInt64 = 0
            let scopes: [InvalidationScope] = [.tag("a"), .all, .prefix("x"), .tag("a"), .prefix("x"), .tag("b"), .all]
            for (number, scope) in scopes.enumerated() {
                let tier = number % 2 == 0 ? bench.a : bench.b
                let generation = try await tier.invalidate(scope, in: bench.namespace, keepFor: Self.long)
                try bench.check(generation > last, message: "generation \(generation) after \(last)")
                last = generation
                try bench.equal(try await bench.generations().current, to: generation)
            }
        },
        Case("Concurrent invalidations get different marks") { bench in
            let generations = try await bench.concurrently(40) { number, client in
                let scope: InvalidationScope = [.all, .tag("t"), .prefix("p")][number % 3]
                return try await client.a.invalidate(scope, in: bench.namespace, keepFor: Self.long)
            }
            try bench.equal(Set(generations).count, to: 40)
            try bench.equal(try await bench.generations().current, to: generations.max() ?? 0)
        },
        Case("Each of many concurrently invalidated tags has the mark of its call") { bench in
            let tags = (0..<100).map { "tag \($0)" }
            let generations = try await bench.concurrently(tags.count) { number, client in
                try await client.a.invalidate(.tag(tags[number]), in: bench.namespace, keepFor: Self.long)
            }
            try bench.equal(try await bench.b.marks(of: tags + ["never"], in: bench.namespace), to: generations + [0])
        },
        Case("An invalidation of all keys reaches all clients and does not affect later entries") { bench in
            let start = try await bench.generations()
            let tag = try await bench.a.invalidate(.tag("t"), in: bench.namespace, keepFor: Self.long)
            try bench.equal(try await bench.generations().all, to: start.all)
            let generation = try await bench.a.invalidate(.all, in: bench.namespace, keepFor: Self.long)
            let generations = try await bench.generations()
            try bench.equal(generations.all, to: generation)
            try bench.check(!generations.admits("x", since: tag), message: "an older entry is still valid")
            try bench.check(generations.admits("x", since: generations.current), message: "a new entry is not valid")
        },
        Case("An invalidation of a prefix affects only keys with that prefix") { bench in
            let start = try await bench.generations()
            let prefixes = ["users/", "us", "{x}", "a b\n", "日", "users/1", "\0", "*", "0006 users/"]
            var generations: [String: UInt64] = [:]
            let before = try await bench.a.invalidate(.tag("t"), in: bench.namespace, keepFor: Self.long)
            for prefix in prefixes + ["us"] {
                generations[prefix] = try await bench.a.invalidate(
                    .prefix(prefix),
                    in: bench.namespace,
                    keepFor: Self.long
                )
            }
            let found = try await bench.generations()
            try bench.equal(found.all, to: start.all)
            for (prefix, generation) in generations {
                try bench.check(!found.admits(prefix + "x", since: generation - 1), message: "\(prefix) is not invalid")
                try bench.check(found.admits(prefix + "x", since: found.current), message: "\(prefix) is never valid")
            }
            try bench.check(
                !found.admits("users/1", since: (generations["us"] ?? 0) - 1),
                message: "a longer prefix hides a shorter one"
            )
            for key in ["", "u", "Users/", "x{x}", "user"] where !key.hasPrefix("us") {
                try bench.check(found.admits(key, since: before), message: "\(key) is also invalid")
            }
        },
        Case("An invalidation of the empty prefix affects all keys") { bench in
            let generation = try await bench.a.invalidate(.prefix(""), in: bench.namespace, keepFor: Self.long)
            let generations = try await bench.generations()
            for key in ["", "x"] {
                try bench.check(
                    !generations.admits(key, since: generation - 1) && generations.admits(key, since: generation),
                    message: "\(generations)"
                )
            }
        },
        Case("Prefixes that differ only in Unicode composition are different") { bench in
            let first = try await bench.a.invalidate(.prefix("\u{E4}"), in: bench.namespace, keepFor: Self.long)
            let second = try await bench.a.invalidate(.prefix("a\u{308}"), in: bench.namespace, keepFor: Self.long)
            let generations = try await bench.generations()
            try bench.check(!generations.admits("\u{E4}x", since: first - 1), message: "the first is forgotten")
            try bench.check(!generations.admits("a\u{308}x", since: second - 1), message: "the second is forgotten")
        },
        Case("One prefix too many invalidates all keys, and no invalidation is lost") { bench in
            let start = try await bench.generations()
            for number in 0..<CacheLimits.maximumPrefixes {
                _ = try await bench.a.invalidate(.prefix("p\(number)/"), in: bench.namespace, keepFor: Self.long)
            }
            var generations = try await bench.generations()
            try bench.equal(generations.all, to: start.all)
            try bench.equal(generations.prefixes.count, to: CacheLimits.maximumPrefixes)
            try bench.check(generations.admits("other", since: start.all), message: "other keys are already invalid")
            let generation = try await bench.a.invalidate(.prefix("more/"), in: bench.namespace, keepFor: Self.long)
            generations = try await bench.generations()
            try bench.check(
                generations.prefixes.count <= CacheLimits.maximumPrefixes,
                message: "\(generations.prefixes.count) prefixes"
            )
            for key in ["more/", "p0/x", "p63/x", "other"] {
                try bench.check(!generations.admits(key, since: generation - 1), message: "\(key) is valid")
                try bench.check(generations.admits(key, since: generation), message: "\(key) is never valid")
            }
        },
        Case("Expired prefixes make room for new ones") { bench in
            let start = try await bench.generations()
            for number in 0..<CacheLimits.maximumPrefixes {
                let scope = InvalidationScope.prefix("p\(number)/")
                _ = try await bench.a.invalidate(scope, in: bench.namespace, keepFor: bench.subject.shortLife)
            }
            try await bench.passShortTTL()
            _ = try await bench.a.invalidate(.prefix("more/"), in: bench.namespace, keepFor: Self.long)
            let generations = try await bench.generations()
            try bench.equal(generations.all, to: start.all)
            try bench.equal(Array(generations.prefixes.keys), to: ["more/"])
        },
        Case("A tag has the mark of its last invalidation, and 0 before") { bench in
            let start = try await bench.generations()
            let tags = [
                "a", "b", "", " ", "\0", "{a}", "}", "a:b", "*", "ä", "a\u{308}", String(repeating: "t", count: 128),
            ]
            try bench.equal(try await bench.b.marks(of: tags, in: bench.namespace), to: tags.map { _ in 0 })
            try bench.equal(try await bench.b.marks(of: [], in: bench.namespace), to: [])
            var expected: [UInt64] = []
            for tag in tags {
                expected.append(try await bench.a.invalidate(.tag(tag), in: bench.namespace, keepFor: Self.long))
            }
            try bench.equal(try await bench.b.marks(of: tags, in: bench.namespace), to: expected)
            expected[1] = try await bench.a.invalidate(.tag("b"), in: bench.namespace, keepFor: Self.long)
            try bench.equal(try await bench.b.marks(of: tags, in: bench.namespace), to: expected)
            let unordered = try await bench.b.marks(of: ["none", "b", "none"], in: bench.namespace)
            try bench.equal(unordered, to: [0, expected[1], 0])
            // Invalidations of tags do not affect the generations for all keys.
            try bench.equal(try await bench.generations(), to: TierMarks(current: expected.max() ?? 0, all: start.all))
        },
        Case("A later invalidation for a shorter time does not shorten an earlier one") { bench in
            _ = try await bench.a.invalidate(.all, in: bench.namespace, keepFor: Self.long)
            let tag = try await bench.a.invalidate(.tag("t"), in: bench.namespace, keepFor: Self.long)
            let short = bench.subject.shortLife
            let last = try await bench.a.invalidate(.tag("t"), in: bench.namespace, keepFor: short)
            _ = try await bench.a.invalidate(.tag("u"), in: bench.namespace, keepFor: short)
            try await bench.passShortTTL()
            try bench.equal(try await bench.b.marks(of: ["t"], in: bench.namespace), to: [last])
            let generations = try await bench.generations()
            try bench.check(generations.all > 0 && generations.current >= tag, message: "\(generations)")
        },
        Case("The marks of a read are not newer than its entries", Self.readsGenerationsFirst),
    ]

    /// Sets each generation after the entry with the same number was written.
    ///
    /// A client that sees a generation must also see its entry.
    @Sendable private static func readsGenerationsFirst(_ bench: TierBench) async throws {
        let progress = GenerationProgress()
        try await withThrowingTaskGroup(of: Void.self) { group in
            for reader in 0..<4 {
                group.addTask {
                    let tier = reader % 2 == 0 ? bench.a : bench.b
                    let keys = ["x"] + (0..<3).map { "other \($0)" }
                    while !progress.isOver.load(ordering: .relaxed) {
                        let reading = try await tier.read(keys, in: bench.namespace)
                        // A tier in memory never suspends, so yield to let the writer run.
                        await Task.yield()
                        let seen = Int(String(decoding: reading.entries[0].payload ?? [48], as: UTF8.self)) ?? 0
                        // A reader can see a generation before the reply to its invalidation has arrived.
                        guard let number = progress.given.withLock({ $0[reading.marks.current] }) else { continue }
                        try bench.check(seen >= number, message: "generation \(number) came with entry \(seen)")
                    }
                }
            }
            group.addTask {
                defer { progress.isOver.store(true, ordering: .relaxed) }
                for number in 1...150 {
                    try await bench.write("x", text: "\(number)")
                    let generation = try await bench.a.invalidate(.all, in: bench.namespace, keepFor: Self.long)
                    progress.given.withLock { $0[generation] = number }
                }
            }
            try await group.waitForAll()
        }
    }
}

/// The number of the entry that was written before each generation.
private final class GenerationProgress: Sendable {
    let given = Mutex<[UInt64: Int]>([:])
    let isOver = Atomic(false)

    init() {}
}
