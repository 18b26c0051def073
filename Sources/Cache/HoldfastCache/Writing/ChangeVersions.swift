// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// Makes the versions of the changes of one cache.
///
/// A source may ignore each change whose version is not above the stored one. Versions must therefore grow over
/// restarts, and from one process to the next.
final class ChangeVersions: Sendable {
    private struct State {
        var last: UInt64
        /// The last fencing token, and when it arrived.
        var token: (value: UInt64, at: Int64)?
    }

    /// Fencing tokens from here on are microseconds since 1970; this is the year 2005.
    private static let earliestTime: UInt64 = 1 << 50
    /// The last time that any cache of this process has used as a version.
    private static let lastTime = Mutex<UInt64>(0)

    /// Whether the program has chosen the first version, from which versions count up.
    private let isCounting: Bool
    private let state: Mutex<State>

    init(first: UInt64) {
        self.isCounting = first > 1
        self.state = Mutex(State(last: first - 1))
    }

    /// Whether a version without a lock can lie between the earlier and the later fencing tokens of all processes.
    ///
    /// That needs tokens that are times. No number is known to lie between the tokens of a store that counts them.
    ///
    /// - Parameter isKnownToUseTimes: What is known of the lock store before its first token.
    /// - Returns: Whether it can.
    func canReplaceToken(isKnownToUseTimes: Bool) -> Bool {
        self.state.withLock { $0.token }.map { $0.value >= Self.earliestTime }
            ?? (isKnownToUseTimes && !self.isCounting)
    }

    /// Makes all further versions higher than one.
    func raise(above version: UInt64) { self.state.withLock { $0.last = max($0.last, version) } }

    /// Returns the version of a change.
    ///
    /// - Parameters:
    ///   - token: The fencing token of the lock; `nil` without one.
    ///   - now: The current time.
    /// - Returns: The version.
    func next(token: FencingToken? = nil, now: Int64) -> UInt64 {
        self.state.withLock { state in
            if let token = token?.rawValue {
                state.last = max(state.token == nil ? 0 : state.last, token)
                state.token = (token, now)
                return token
            }
            let least: UInt64 =
                switch state.token {
                // The time of the lock store, whose next token must be higher whatever the clock of this machine says.
                case let token? where token.value >= Self.earliestTime:
                    token.value + UInt64(max(0, now - token.at) / 1000)
                case nil where !self.isCounting: Self.nextTime()
                default: 0
                }
            state.last = max(state.last + 1, least)
            return state.last
        }
    }

    /// The microseconds since 1970, above all earlier results.
    ///
    /// The clock of a test is not used, because it may stand still while a service is restarted.
    private static func nextTime() -> UInt64 {
        let time = UInt64(max(0, CacheClock(ContinuousClock()).unixTime.nanoseconds) / 1000)
        return self.lastTime.withLock { last in
            last = max(last + 1, time)
            return last
        }
    }
}
