// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// Reads a cache, and loads the values ahead that are likely to be read next.
///
/// ```swift
/// let products = try caches.cache("products", of: Product.self, keyedBy: Int.self)
///     .withBatchLoader { ids in try await database.products(ids) }
/// let prefetcher = Prefetcher(products)
/// let product = try await prefetcher.value(for: 42)
/// ```
///
/// It learns which keys are read together: the parts of a page, the objects of a request. Values are loaded in the
/// background, with the locks and the tier of a shared cache. While most of them are not read afterwards, the prefetcher
/// only tries from time to time whether that has changed. Prefetching makes reads faster and costs the source some more
/// loads; `Benchmarks/HitRatio` shows both for a recorded trace.
///
/// A prefetch does not store that a key has no value.
///
/// All reads must go through the prefetcher. It can be used as long as the service of the cache runs.
public final class Prefetcher<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    /// The settings of a prefetcher.
    public struct Options: Sendable {
        /// The number of keys whose successors are remembered: about 200 bytes each.
        public var learnedKeys = 50_000
        /// The number of loads in the background at the same time; further ones are left out.
        public var concurrentLoads = 4
        /// Returns the next key of a sequence, such as the next page; `nil` if the keys form none.
        public var following: (@Sendable (Key) -> Key?)?

        /// Creates settings with their defaults.
        public init() {}
    }

    private let cache: Cache<Key, Value>
    private let loader: BoxedLoader
    private let limit: Int
    private let predictor: Mutex<AccessPredictor<Key>>
    private let loads = Atomic(0)

    /// Creates a prefetcher of a cache that has a loader.
    ///
    /// - Parameters:
    ///   - cache: The cache.
    ///   - options: The settings.
    public init(_ cache: LoadingCache<Key, Value>, options: Options = Options()) {
        self.cache = cache.memory
        self.loader = cache.loader
        self.limit = max(1, options.concurrentLoads)
        self.predictor = Mutex(
            AccessPredictor(capacity: max(1, options.learnedKeys), following: options.following)
        )
    }

    /// The fraction of the values loaded ahead that were read, 0 to 1; 1 before any is known.
    public var precision: Double { self.predictor.withLock { $0.precision } }

    /// Returns the value of a key, and loads it if it is missing.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - options: Options of the entry and of those that are loaded ahead; `nil` for the cache's options.
    /// - Returns: The value.
    /// - Throws: As ``Cache/value(for:options:loader:)``.
    public func value(for key: Key, options: CacheOptions? = nil) async throws -> Value {
        try options?.validate()
        let likely = self.predictor.withLock { $0.read(key) }.filter { !self.cache.contains($0) }
        if !likely.isEmpty { self.loadAhead(likely, options: options) }
        return try await self.cache.value(for: key, options: options, using: self.loader)
    }

    private func loadAhead(_ keys: [Key], options: CacheOptions?) {
        guard self.loads.add(1, ordering: .relaxed).newValue <= self.limit else {
            self.loads.subtract(1, ordering: .relaxed)
            return
        }
        self.cache.core.service.tasks.add {
            defer { self.loads.subtract(1, ordering: .relaxed) }
            // No caller waits for the error; a caller that needs the key loads it again.
            let options = options ?? self.cache.options
            let keys = Array(Set(keys))
            let results = try? await self.cache.core.loadAhead(
                keys.map { self.cache.typed.box($0) },
                options: options,
                isWarming: false,
                loader: self.loader
            )
            self.predictor.withLock { predictor in
                for case (let key, .success(let content)) in zip(keys, results ?? []) where content.hasValue {
                    predictor.loadedAhead(key)
                }
            }
        }
    }
}
