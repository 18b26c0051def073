// SPDX-License-Identifier: Apache-2.0

import Holdfast
import Synchronization

/// The operations of this process that need to know when a key is changed meanwhile.
final class KeyWatches: Sendable {
    private let watches = Mutex<[String: [ObjectIdentifier: KeyWatch]]>([:])

    /// Watches a key from now on.
    func begin(_ key: String) -> KeyWatch {
        let watch = KeyWatch()
        self.add(watch, to: key)
        return watch
    }

    /// Lets a watch receive the reports of a key from now on.
    func add(_ watch: KeyWatch, to key: String) {
        self.watches.withLock { $0[key, default: [:]][ObjectIdentifier(watch)] = watch }
    }

    /// Ends a watch.
    func end(_ watch: KeyWatch, of key: String) {
        self.watches.withLock { watches in
            watches[key]?[ObjectIdentifier(watch)] = nil
            if watches[key]?.isEmpty == true { watches[key] = nil }
        }
    }

    /// Reports that a key was changed by any process, or loaded by another one.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - version: The new version; `UInt64.max` if it is not known, so that no operation stores what it has read.
    ///   - isChange: Whether older values must not be served any more.
    ///   - isLoad: Whether that is only because this process has loaded the key.
    func notify(_ key: String, version: UInt64, isChange: Bool = true, isLoad: Bool = false) {
        for watch in self.watches.withLock({ $0[key].map { Array($0.values) } ?? [] }) {
            if isChange, !isLoad { watch.highestChange.max(version, ordering: .relaxed) }
            watch.notify(version: version, isChange: isChange)
        }
    }

    /// Wakes all operations, because messages may have been lost.
    func wakeAll() {
        for watch in self.watches.withLock({ $0.values.flatMap(\.values) }) { watch.slot.wake(.signal) }
    }
}

/// The watch of one operation.
final class KeyWatch: Sendable {
    /// Woken by each report.
    let slot = Wakeup()
    /// The highest version of a change other than a load; 0 for none.
    let highestChange = Atomic<UInt64>(0)
    /// The highest version that was reported as a change or a load; 0 for none.
    private let newest = Atomic<UInt64>(0)

    /// Whether a version is as new as all reported changes.
    func admits(_ version: UInt64) -> Bool { self.newest.load(ordering: .acquiring) <= version }

    fileprivate func notify(version: UInt64, isChange: Bool) {
        if isChange { self.newest.max(version, ordering: .releasing) }
        self.slot.wake(.signal)
    }
}
