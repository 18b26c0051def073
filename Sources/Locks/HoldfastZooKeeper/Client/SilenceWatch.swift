// SPDX-License-Identifier: Apache-2.0

/// Decides when a session leaves a server that neither answers nor closes the connection.
///
/// The type is a pure value without side effects. The client library would stay for two thirds of the session timeout,
/// by when holders have had to give up their locks. Time is counted in ticks of the session's timer, so that a pause of
/// this process does not look like the silence of a server.
struct SilenceWatch: Sendable {
    /// The part of a long silence that each further server is given, so that even a very slow one is reached at last.
    private static let shareOfSilence = 8

    /// The number of replies at the last tick.
    private var replies = 0
    /// How long no server has answered, and how long the present one has not.
    private var silence = Duration.zero
    private var silenceOfServer = Duration.zero

    /// Records a new connection, whose server has answered the handshake.
    mutating func connected() { self.silenceOfServer = .zero }

    /// Lets time pass.
    ///
    /// - Parameters:
    ///   - tick: The interval of the timer.
    ///   - replies: How many replies have arrived so far.
    ///   - isWaiting: Whether the session waits for a reply or a connection.
    ///   - patience: How long a server may be silent.
    /// - Returns: Whether to leave the present server.
    mutating func pass(_ tick: Duration, replies: Int, isWaiting: Bool, patience: Duration) -> Bool {
        guard replies == self.replies else {
            self = SilenceWatch()
            self.replies = replies
            return false
        }
        guard isWaiting else { return false }
        self.silence += tick
        self.silenceOfServer += tick
        guard self.silenceOfServer >= max(patience, self.silence / Self.shareOfSilence) else { return false }
        self.silenceOfServer = .zero
        return true
    }
}
