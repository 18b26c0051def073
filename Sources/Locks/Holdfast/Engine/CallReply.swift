// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// Stores the reply of a call, unless the caller has stopped waiting.
package final class CallReply<Reply: Sendable>: Sendable {
    private enum State {
        case pending
        case replied(Reply)
        case abandoned
    }

    private let state = Mutex(State.pending)

    /// Creates an empty place for a reply.
    package init() {}

    /// Stores the reply.
    ///
    /// - Returns: Whether the caller will take the reply.
    package func put(_ reply: Reply) -> Bool {
        self.state.withLock { state in
            if case .abandoned = state { return false }
            state = .replied(reply)
            return true
        }
    }

    /// Returns the reply.
    ///
    /// If there is none yet, records that the caller has stopped waiting.
    package func take() -> Reply? {
        self.state.withLock { state in
            if case .replied(let reply) = state { return reply }
            state = .abandoned
            return nil
        }
    }
}
