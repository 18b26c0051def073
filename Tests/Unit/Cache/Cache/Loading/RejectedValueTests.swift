// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastTestSupport
import HoldfastTesting
import Testing

private struct Negative: Error {}

private struct IgnoringWriter: CacheWriter {
    func write(_ changes: [CacheChange<Int, Int>]) {}
}

@Suite("A value that the validation rejects", .timeLimit(.minutes(15)))
struct RejectedValueTests {
    enum Call: CaseIterable {
        case set
        case update
        case writeToSource
        case updateOfSource
    }

    @Test(arguments: CacheKind.allCases, Call.allCases)
    func `each change throws invalidArgument with the cause, and changes nothing`(kind: CacheKind, call: Call) throws {
        try simulateNodes(1) { _, nodes in
            let cache = try kind.cache(in: nodes[0].caches, loader: { $0 }) { configuration in
                configuration.validation = { if $0 < 0 { throw Negative() } }
                if call == .writeToSource || call == .updateOfSource {
                    configuration.writing = .through(IgnoringWriter())
                }
            }
            try await cache.set(1, for: 1)
            let error = await #expect(throws: CacheError.self) {
                switch call {
                case .set: try await cache.set(-1, for: 1)
                case .update, .updateOfSource: try await cache.update(1) { _ in -1 }
                case .writeToSource: try await cache.writeToSource(-1, for: 1)
                }
            }
            #expect(error?.code == .invalidArgument && error?.underlying is Negative)
            #expect(try await cache.get(1) == 1)
        }
    }
}
