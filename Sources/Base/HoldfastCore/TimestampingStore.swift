// SPDX-License-Identifier: Apache-2.0

/// A store whose fencing tokens are no times, and that can tell the time of its servers instead.
package protocol TimestampingStore: LockStore {
    /// Returns microseconds since 1970, above the result of each call that has returned before, in any process.
    ///
    /// - Throws: ``LockError`` or `CancellationError`.
    func timestamp() async throws -> UInt64
}
