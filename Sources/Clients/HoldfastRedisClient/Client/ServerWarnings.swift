// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// A warning about the configuration of a server that is used nevertheless.
public struct RedisCaution: Sendable, Hashable {
    /// The server, as `host:port`.
    public let server: String
    /// The possible problem, and how to solve it.
    public let message: String
}

/// Collects warnings about servers, and reports each once.
package final class ServerWarnings: Sendable {
    private struct State {
        var handler: (@Sendable (RedisCaution) -> Void)?
        var said: [RedisCaution] = []
    }

    /// How many warnings are remembered, so that memory stays bounded.
    private static let limit = 100

    private let state = Mutex(State())

    /// Creates a collection without warnings.
    package init() {}

    /// Sets the handler, and reports earlier warnings to it.
    package func handle(_ handler: @escaping @Sendable (RedisCaution) -> Void) {
        let said = self.state.withLock { state in
            state.handler = handler
            return state.said
        }
        for warning in said { handler(warning) }
    }

    /// Reports a warning, unless it was reported before.
    func say(_ message: String, of server: String) {
        let warning = RedisCaution(server: server, message: message)
        let handler = self.state.withLock { state -> (@Sendable (RedisCaution) -> Void)? in
            guard !state.said.contains(warning), state.said.count < Self.limit else { return nil }
            state.said.append(warning)
            return state.handler
        }
        handler?(warning)
    }
}
