// SPDX-License-Identifier: Apache-2.0

public import Synchronization

/// Passes the reads of a cache to their observers: a sample, the counts of its usage, and those of hot keys.
@usableFromInline
final class AccessObservation<Key: Hashable & Sendable>: Sendable {
    /// Whether there is an observer.
    @usableFromInline
    let isActive = Atomic(false)
    private let isSampled = Atomic(false)
    private let sample = Mutex<AccessSample<Key>?>(nil)
    private let usage = Mutex<FrequentKeys<Key>?>(nil)
    private let hot = Mutex<HotKeySample<Key>?>(nil)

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

    /// Returns the hot keys so far, and counts some more reads.
    func continueHotKeys() -> HotKeySample<Key> {
        defer { self.updateFlags() }
        return self.hot.withLock { hot in
            let sample = hot ?? HotKeySample()
            hot = sample.nextRound
            return sample
        }
    }

    /// Stops counting hot keys, and forgets them.
    func endHotKeys() {
        self.hot.withLock { $0 = nil }
        self.updateFlags()
    }

    private func updateFlags() {
        self.sample.withLock { sample in
            let isCounted = self.usage.withLock { $0 != nil } || self.hot.withLock { $0?.isCounting == true }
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
        if self.hot.withLockIfAvailable({ $0?.count(key) == true }) == true { self.updateFlags() }
    }
}

/// The most frequent keys among the first reads of each round, after which reads are as fast as without an observer.
struct HotKeySample<Key: Hashable & Sendable>: Sendable {
    private static var readsPerRound: Int { 1000 }
    /// The number of rounds after which earlier reads count half.
    private static var halfLife: Int { 5 }

    private(set) var keys = FrequentKeys<Key>(capacity: 512)
    /// The number of reads that the counts are of.
    private(set) var reads = 0
    private var remaining = 0
    private var round = 0

    var isCounting: Bool { self.remaining > 0 }

    /// The sample at the start of the next round.
    var nextRound: HotKeySample {
        var next = self
        (next.remaining, next.round) = (Self.readsPerRound, (self.round + 1) % Self.halfLife)
        guard next.round == 0 else { return next }
        next.keys.halve()
        next.reads /= 2
        return next
    }

    /// Counts a read, and returns whether it was the last one of the round.
    mutating func count(_ key: Key) -> Bool {
        guard self.isCounting else { return false }
        self.keys.count(key)
        self.reads += 1
        self.remaining -= 1
        return !self.isCounting
    }
}
