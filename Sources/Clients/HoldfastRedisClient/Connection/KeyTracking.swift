// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
package import NIOCore

/// The result of asking a server to track a key.
package enum KeyTracking: Sendable {
    /// The server will report when the key changes.
    case tells
    /// The key does not exist.
    case gone
    /// The server does not support or permit tracking.
    case refused
    /// There was no usable reply; another attempt may succeed.
    case failed

    /// Returns the commands that start tracking and read the key, which must be sent with no others in between.
    package static func commands(for key: String, listener: Int64) -> [CommandRequest] {
        [
            .strings(["CLIENT", "TRACKING", "ON", "REDIRECT", String(listener), "OPTIN"]),
            .strings(["CLIENT", "CACHING", "YES"]),
            .strings(["GET", key]),
        ]
    }

    /// Parses the replies.
    package init(_ outcomes: [CommandConnection.Outcome]) {
        for case .success(.error(let line)) in outcomes.dropLast() {
            self = RedisErrorLine(line).retry == .never ? .refused : .failed
            return
        }
        switch outcomes.last {
        case .success(.null): self = .gone
        case .success(.string): self = .tells
        // The key has another type or is on another node, or the connection is lost.
        default: self = .failed
        }
    }
}

extension CommandConnection {
    /// Makes the server report changes of a key to the connection for messages.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - listener: The client id of the connection for messages.
    ///   - deadline: The time limit.
    ///   - done: Called once with the result, on any thread.
    package func track(
        _ key: String,
        listener: Int64,
        by deadline: NIODeadline,
        done: @escaping @Sendable (KeyTracking) -> Void
    ) {
        self.submit(all: KeyTracking.commands(for: key, listener: listener), by: deadline) { done(KeyTracking($0)) }
    }
}
