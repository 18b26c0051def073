// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache

/// The policies by name.
package enum TracePolicy: String, Sendable, CaseIterable {
    case lru
    case fifo
    case sieve
    case lfu
    case s3fifo
    case expiry
    case size
    case adaptive

    /// The outcome of a replay.
    package struct Outcome: Sendable, Hashable {
        /// The requests that hit.
        package var hits = 0
        /// The keys that were loaded ahead.
        package var loadsAhead = 0
    }

    /// Replays requests.
    ///
    /// - Parameters:
    ///   - requests: The requests, in order.
    ///   - capacity: The capacity.
    ///   - isInBytes: Whether the capacity is in bytes instead of entries.
    ///   - seed: The seed of hashes and random choices.
    ///   - prefetches: Whether keys are loaded ahead, as by a ``Prefetcher`` whose keys form sequences.
    /// - Returns: The outcome.
    package func replay(
        _ requests: [TraceRequest],
        capacity: Int,
        isInBytes: Bool = false,
        seed: UInt64 = 42,
        prefetches: Bool = false
    ) -> Outcome {
        func run<Policy: EvictionPolicy>(_ policy: Policy.Type) -> Outcome {
            var simulator = TraceSimulator(policy, capacity: capacity, unit: isInBytes ? .bytes : .entries, seed: seed)
            var predictor = AccessPredictor<UInt64>(capacity: 50_000) { $0 &+ 1 }
            var outcome = Outcome()
            for request in requests {
                simulator.access(request)
                guard prefetches else { continue }
                for key in predictor.read(request.key) {
                    guard simulator.loadAhead(TraceRequest(key: key, size: request.size)) else { continue }
                    outcome.loadsAhead += 1
                    predictor.loadedAhead(key)
                }
            }
            outcome.hits = simulator.hits
            return outcome
        }
        return switch self {
        case .lru: run(LRUPolicy.self)
        case .fifo: run(FIFOPolicy.self)
        case .sieve: run(SIEVEPolicy.self)
        case .lfu: run(LFUPolicy.self)
        case .s3fifo: run(S3FIFOPolicy.self)
        case .expiry: run(ExpiryPolicy.self)
        case .size: run(SizeAwarePolicy.self)
        case .adaptive: run(TinyLFUPolicy.self)
        }
    }

    /// Counts the hits of requests, without loading ahead; see ``replay(_:capacity:isInBytes:seed:prefetches:)``.
    package func hits(_ requests: [TraceRequest], capacity: Int, isInBytes: Bool = false, seed: UInt64 = 42) -> Int {
        self.replay(requests, capacity: capacity, isInBytes: isInBytes, seed: seed).hits
    }
}
