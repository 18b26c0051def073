// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The modes on which the handles of one lock rely; there are several handles after a re-entry.
///
/// The type is a pure value without side effects.
struct HandleModes: Sendable {
    /// Identifies a handle among those of its lock.
    typealias Handle = Int

    /// The handle that has acquired the lock.
    static var first: Handle { 0 }

    private var firstMode: LockMode?
    private var reentries: [Handle: LockMode] = [:]
    private var last = Self.first

    init(first mode: LockMode) { self.firstMode = mode }

    /// The number of handles that have not been released.
    var count: Int { (self.firstMode == nil ? 0 : 1) + self.reentries.count }
    var isEmpty: Bool { self.firstMode == nil && self.reentries.isEmpty }

    /// The weakest mode that serves all handles of a lock that is no semaphore.
    var strongest: LockMode {
        [.exclusive, .update].first { self.firstMode == $0 || self.reentries.values.contains($0) } ?? .shared
    }

    /// The mode of a handle; `nil` after its release.
    subscript(handle: Handle) -> LockMode? {
        get { handle == Self.first ? self.firstMode : self.reentries[handle] }
        set { if handle == Self.first { self.firstMode = newValue } else { self.reentries[handle] = newValue } }
    }

    mutating func add(_ mode: LockMode) -> Handle {
        self.last += 1
        self[self.last] = mode
        return self.last
    }
}
