// SPDX-License-Identifier: Apache-2.0

/// A store of which a caller can await the connection apart from a call.
///
/// A call that waits for a connection until its own timeout may still be sent after the caller has left. A caller with
/// a wait limit therefore awaits the connection first, and sends nothing if there is none.
package protocol ConnectingStore: LockStore {
    /// Waits until the store is connected.
    ///
    /// - Parameter limit: How long to wait. The store can give up earlier, at its own timeout.
    /// - Throws: ``LockError`` with the reason why there is no connection.
    func awaitConnection(within limit: Duration) async throws
}
