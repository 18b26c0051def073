// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastTestSupport
import HoldfastTesting
import Synchronization

/// The caches that can have a loader.
enum CacheKind: CaseIterable {
    case local
    case shared

    /// Creates a cache of this kind with a loader of one key.
    func cache(
        in service: CacheService,
        loader: @escaping @Sendable (Int) async throws -> Int,
        configure: (inout CacheConfiguration<Int, Int>) -> Void = { _ in }
    ) throws -> LoadingCache<Int, Int> {
        switch self {
        case .local: try service.cache("numbers", configure: configure).withLoader(loader)
        case .shared: try service.sharedCache("numbers", configure: configure).withLoader(loader)
        }
    }
}

/// A source in which the value of a key is the key, and which takes its time.
final class SlowSource: Sendable {
    let delay: Mutex<Duration>
    let calls = Counter()
    private let clock: ManualClock
    private let running = Mutex((now: 0, most: 0))

    init(clock: ManualClock, delay: Duration = .zero) {
        self.clock = clock
        self.delay = Mutex(delay)
    }

    /// The largest number of calls at the same time.
    var mostAtOnce: Int { self.running.withLock { $0.most } }

    func load(_ key: Int) async throws -> Int {
        self.calls.next()
        self.running.withLock { running in
            running.now += 1
            running.most = max(running.most, running.now)
        }
        defer { self.running.withLock { $0.now -= 1 } }
        try await self.clock.sleep(for: self.delay.withLock { $0 })
        return key
    }
}
