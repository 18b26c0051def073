// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// Numbers conversions, so that a server can distinguish a late copy of one from a new one.
///
/// If another process converted the same grant before, the server can know higher numbers. It reports its last number,
/// and the counter continues above it.
final class ConversionCounter: Sendable {
    /// The maximum number of attempts with different numbers.
    ///
    /// A second one is sufficient, unless other clients convert the same grant at the same time.
    static let mostAttempts = 3

    private let last = Atomic<Int64>(0)

    /// Returns the next number.
    func next() -> Int64 { self.last.add(1, ordering: .relaxed).newValue }

    /// Raises the counter, so that later numbers are higher; ignores numbers that no counter reaches, which come from a
    /// damaged key.
    func raise(to number: Int64) { self.last.max(min(number, ScriptReplies.largest), ordering: .relaxed) }

    /// Returns the error for a grant that other clients convert at the same time.
    static func conflict(_ resource: Resource) -> LockError {
        LockError(.storeUnavailable, "another client is changing the mode of the same grant of \(resource)")
    }
}
