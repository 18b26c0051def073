// SPDX-License-Identifier: Apache-2.0

/// Decides when the event loop lends the socket of a connection to its callers.
///
/// The type is a pure value without side effects. Polling pays only if replies come quickly and few callers use the
/// connection at the same time. Each loan that ends without success doubles the pause before the next one, and each
/// success shortens it. With a slow server, only a few commands in a hundred are therefore polled for.
package struct PollingPolicy: Sendable {
    /// The pause before the first loan, so that a program with only a few commands never polls.
    package static let firstPause = 16
    /// The longest pause between two loans.
    package static let longestPause = 128
    /// The number of slow replies in a row that end a loan.
    ///
    /// The first ones after a pause are slow with any server.
    package static let slowRepliesInARow = 8

    /// The length of a pause, counted in the times that the connection becomes idle.
    private var pause = Self.firstPause
    private var left = Self.firstPause
    private var slowReplies = 0

    /// Creates the policy of a new connection.
    package init() {}

    /// Records that all commands of the event loop are answered.
    ///
    /// - Returns: Whether to lend the socket.
    package mutating func becameIdle() -> Bool {
        self.left = max(0, self.left - 1)
        return self.left == 0
    }

    /// Records that a caller has received its replies by polling.
    ///
    /// - Parameter isQuick: Whether they came in less time than the changes of thread would have taken.
    /// - Returns: Whether the next caller should poll too.
    package mutating func answered(isQuick: Bool) -> Bool {
        if isQuick { self.pause = max(1, self.pause * 7 / 8) }
        self.slowReplies = isQuick ? 0 : self.slowReplies + 1
        return self.slowReplies < Self.slowRepliesInARow
    }

    /// Records that the event loop had to take the socket back, or could not lend it.
    package mutating func failed() {
        self.pause = min(2 * self.pause, Self.longestPause)
        self.left = self.pause
        self.slowReplies = 0
    }
}
