// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// A hashed timing wheel, which sets and clears deadlines in constant time.
///
/// The type is a pure value without side effects. Deadlines are rounded up to slots of one millisecond: a key is never
/// due early, and at most a millisecond late. See Varghese and Lauck, "Hashed and Hierarchical Timing Wheels", SOSP
/// 1987. The wheel is a dictionary here, because leases differ by six orders of magnitude.
package struct DeadlineWheel<Key: Hashable & Sendable>: Sendable {
    package typealias Instant = LeaseInstant

    /// The width of a slot in nanoseconds.
    private static var width: Int64 { 1_000_000 }

    private let origin: Instant
    /// The keys that were set for each slot.
    ///
    /// A key that was cleared or moved stays in its old slot until the slot is due or there are many such keys. Most
    /// deadlines are cleared long before they are due, so clearing must be fast.
    private var slots: [Int64: [Key]] = [:]
    private var slotOfKey: [Key: Int64] = [:]
    /// The key that was set last, which enters the dictionaries only when another one follows or it may be due.
    ///
    /// The deadline of a short lock or call is often cleared before that.
    private var newest: (key: Key, slot: Int64)?
    /// The number of keys in the slots that were cleared or moved.
    private var strays = 0
    /// A slot that is not later than the first slot in use.
    ///
    /// It is updated when it is due.
    private var earliest: Int64 = .max

    /// The number of cleared or moved keys from which removing them is worthwhile.
    private static var mostStrays: Int { 1024 }

    package init(origin: Instant) { self.origin = origin }

    package var isEmpty: Bool { self.slotOfKey.isEmpty && self.newest == nil }
    package var count: Int { self.slotOfKey.count + (self.newest == nil ? 0 : 1) }
    /// The number of keys in all slots, including cleared ones.
    package var noted: Int { self.slots.values.reduce(0) { $0 + $1.count } }

    /// Sets the deadline of a key, which replaces the previous one.
    package mutating func set(_ key: Key, at instant: Instant) {
        let slot = self.slot(of: instant)
        self.clear(key)
        self.fileNewest()
        self.newest = (key, slot)
        if slot < self.earliest { self.earliest = slot }
    }

    /// Moves the newest key into the dictionaries.
    private mutating func fileNewest() {
        guard let (key, slot) = self.newest.take() else { return }
        self.slotOfKey[key] = slot
        self.slots[slot, default: []].append(key)
    }

    /// Sets the deadline of a key unless it already has an earlier one.
    package mutating func pull(_ key: Key, to instant: Instant) {
        self.fileNewest()
        if let old = self.slotOfKey[key], old <= self.slot(of: instant) { return }
        self.set(key, at: instant)
    }

    /// Removes the deadline of a key.
    package mutating func clear(_ key: Key) {
        if self.newest?.key == key {
            self.newest = nil
        } else if !self.slotOfKey.isEmpty, self.slotOfKey.removeValue(forKey: key) != nil {
            self.stray()
        }
    }

    /// Removes and returns all keys that are due.
    package mutating func due(at now: Instant) -> [Key] {
        let current = self.origin.duration(to: now).nanoseconds / Self.width
        guard self.earliest <= current else { return [] }
        self.fileNewest()
        var due: [Key] = []
        for slot in self.slots.keys.filter({ $0 <= current }).sorted() {
            for key in self.slots.removeValue(forKey: slot) ?? [] {
                // A key that was cleared and set again can be in the slot twice. Only the first one counts.
                if self.slotOfKey[key] == slot {
                    self.slotOfKey[key] = nil
                    due.append(key)
                } else {
                    self.strays -= 1
                }
            }
        }
        self.earliest = self.slots.keys.min() ?? .max
        return due
    }

    /// The time of the next check, at most a millisecond after the first deadline.
    package var next: Instant? {
        self.earliest == .max ? nil : self.origin.advanced(by: .nanoseconds(self.earliest * Self.width))
    }

    /// Counts a key that was cleared or moved, and rebuilds the slots when most of their keys are outdated.
    private mutating func stray() {
        self.strays += 1
        guard self.strays >= Self.mostStrays, self.strays > self.slotOfKey.count else { return }
        self.strays = 0
        self.slots = [:]
        for (key, slot) in self.slotOfKey { self.slots[slot, default: []].append(key) }
    }

    private func slot(of instant: Instant) -> Int64 {
        // The limit of seventy years leaves room for rounding up.
        let offset = min(self.origin.duration(to: instant).nanoseconds, .max / 4)
        return offset / Self.width + (offset % Self.width > 0 ? 1 : 0)
    }
}
