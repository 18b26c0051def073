// SPDX-License-Identifier: Apache-2.0

/// The one rule for "this is another server than the process knew".
///
/// A restart or a failover can lose the latest grants and records, while their holders still work. So a store shows
/// each new connection to this value, and sends ``StoreSignal/serverReplaced(server:)`` if it says so.
package struct KnownServer: Sendable {
    private var hasConnected = false
    private var run: String?

    package init() {}

    /// Records the server of a new connection.
    ///
    /// - Parameter run: What differs between servers and between two starts of one server, such as `run_id` of Redis;
    ///   `nil` if the server does not say.
    /// - Returns: Whether the server is another one. The first server of a process never is.
    package mutating func isReplaced(by run: String?) -> Bool {
        defer {
            self.hasConnected = true
            self.run = run
        }
        return self.hasConnected && run != self.run
    }
}
