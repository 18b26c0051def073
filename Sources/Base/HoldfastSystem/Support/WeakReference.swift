// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// A weak reference from a part to its owner, which is set after the part was created.
package final class WeakReference<Value: AnyObject & Sendable>: Sendable {
    private struct Reference: Sendable { weak var value: Value? }

    private let reference = Mutex(Reference(value: nil))

    /// Creates a reference without a value.
    package init() {}

    /// The value; `nil` before it is set and after it was released.
    package var value: Value? { self.reference.withLock { $0.value } }

    /// Sets the value.
    package func set(_ value: Value) { self.reference.withLock { $0 = Reference(value: value) } }
}
