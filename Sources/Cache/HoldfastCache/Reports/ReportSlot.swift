// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// Where a process keeps its report in the tier.
package final class ReportSlot: Sendable {
    struct State {
        /// The key of the last write, which is known before its reply.
        var key: String?
        /// The version of the key; `nil` unless the last write was confirmed.
        var version: UInt64?
        /// Whether the last write was a report, and no farewell.
        var hasReport = false
        fileprivate var isClosed = false
    }

    private let state = Mutex(State())

    /// Creates a slot that has no key yet.
    package init() {}

    var last: State { self.state.withLock { $0 } }

    /// Allows only a farewell from now on.
    func close() { self.state.withLock { $0.isClosed = true } }

    /// Notes a write, and returns whether it may be sent.
    func beginWrite(to key: String, isFarewell: Bool) -> Bool {
        self.state.withLock { state in
            guard isFarewell || !state.isClosed else { return false }
            state = State(key: key, version: nil, hasReport: !isFarewell, isClosed: state.isClosed)
            return true
        }
    }

    func confirm(version: UInt64) { self.state.withLock { $0.version = version } }
}
