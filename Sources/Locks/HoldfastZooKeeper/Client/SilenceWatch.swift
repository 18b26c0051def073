// SPDX-License-Identifier: Apache-2.0

/// Decides when a session leaves a server that neither answers nor closes the connection.
///
/// The type is a pure value without side effects. The client library would stay for two thirds of the session timeout,
/// by when holders have had to give up their locks. Time is counted in ticks of the session's timer, so that a pause of
/// this process does not look like the silence of a server.
///
/// A slow disk delays a write and every reply behind it, and leaving the server would discard that write. So the
/// patience for replies follows the time that writes take, and doubles when it was too short. A server takes over an
/// existing session without a write, so the patience for that stays short.
struct SilenceWatch: Sendable {
    /// What the session waits for.
    enum Wait {
        case nothing
        /// The reply to a call, or a new session; both can wait for the disk.
        case reply
        /// A server that takes over the session.
        case takeover
    }

    /// The part of a long silence that each further server is given, so that even a very slow one is reached at last.
    private static let shareOfSilence = 8
    /// By how much a write may be slower than the last one; it can wait for a flush that has just begun, and for its own.
    private static let variationOfWrites = 3

    private let patience: ClosedRange<Duration>
    private var patienceForReplies: Duration
    /// The number of replies at the last tick.
    private var replies = 0
    /// How long no server has answered, and how long the present one has not.
    private var silence = Duration.zero
    private var silenceOfServer = Duration.zero

    /// Creates a watch.
    ///
    /// - Parameter patience: How long a server may be silent while writes are fast, and while they are very slow.
    init(patience: ClosedRange<Duration>) {
        self.patience = patience
        self.patienceForReplies = patience.lowerBound
    }

    /// Records a new connection, whose server has answered the handshake.
    mutating func connected() { self.silenceOfServer = .zero }

    /// Records how long a write has taken.
    mutating func committed(after time: Duration) { self.setPatienceForReplies(time * Self.variationOfWrites) }

    /// Lets time pass.
    ///
    /// - Parameters:
    ///   - tick: The interval of the timer.
    ///   - replies: How many replies have arrived so far.
    ///   - wait: What the session waits for.
    /// - Returns: Whether to leave the present server.
    mutating func pass(_ tick: Duration, replies: Int, waitingFor wait: Wait) -> Bool {
        guard replies == self.replies else {
            self.replies = replies
            self.silence = .zero
            self.silenceOfServer = .zero
            return false
        }
        guard wait != .nothing else { return false }
        self.silence += tick
        self.silenceOfServer += tick
        let patience = wait == .reply ? self.patienceForReplies : self.patience.lowerBound
        guard self.silenceOfServer >= max(patience, self.silence / Self.shareOfSilence) else { return false }
        self.silenceOfServer = .zero
        if wait == .reply { self.setPatienceForReplies(patience * 2) }
        return true
    }

    private mutating func setPatienceForReplies(_ time: Duration) {
        self.patienceForReplies = min(max(time, self.patience.lowerBound), self.patience.upperBound)
    }
}
