// SPDX-License-Identifier: Apache-2.0

public import Synchronization

/// Passes the reads of a cache to their observers: a sample, and the counts of its usage.
@usableFromInline
final class AccessObservation<Key: Hashable & Sendable>: Sendable {
    /// Whether there is an observer.
    @usableFromInline
    let isActive = Atomic(false)
    private let isSampled = Atomic(false)
    private let sample = Mutex<AccessSample<Key>?>(nil)
    private let usage = Mutex<FrequentKeys<Key>?>(nil)

    /// Starts to take a sample, unless another one is being taken.
    func begin(_ sample: AccessSample<Key>) -> Bool {
        defer { self.updateFlags() }
        return self.sample.withLock { current in
            guard current == nil else { return false }
            current = sample
            return true
        }
    }

    /// Ends the sample.
    func end() {
        self.sample.withLock { $0 = nil }
        self.updateFlags()
    }

    /// Starts to count the reads of a number of keys, unless they are being counted.
    func beginUsage(capacity: Int) -> Bool {
        defer { self.updateFlags() }
        return self.usage.withLock { current in
            guard current == nil else { return false }
            current = FrequentKeys(capacity: capacity)
            return true
        }
    }

    /// Returns the counts since the last call.
    func takeUsage() -> [Key: Int] { self.usage.withLock { $0?.take() ?? [:] } }

    /// Stops counting.
    func endUsage() {
        self.usage.withLock { $0 = nil }
        self.updateFlags()
    }

    private func updateFlags() {
        self.sample.withLock { sample in
            let isCounted = self.usage.withLock { $0 != nil }
            self.isSampled.store(sample != nil, ordering: .releasing)
            self.isActive.store(sample != nil || isCounted, ordering: .releasing)
        }
    }

    /// Records a read.
    @usableFromInline
    func record(_ key: Key, hash: UInt64) {
        if self.isSampled.load(ordering: .relaxed) { self.sample.withLock { $0 }?.record(key, hash: hash) }
        // Usage is counted for as long as a service runs, so a read rather goes uncounted than waits for another one.
        _ = self.usage.withLockIfAvailable { $0?.count(key) }
    }
}

/// Why a task reads a cache.
enum AccessContext {
    /// Whether it prefetches keys.
    ///
    /// Such reads are not observed, because a prediction would otherwise confirm itself.
    @TaskLocal static var isAhead = false
}
