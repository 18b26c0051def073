// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The requests that wait for holders of other libraries, by the tracked key.
///
/// The type is a pure value without side effects.
struct ForeignLockWatchers: Sendable {
    /// A request that has to ask again, and the pause before it does.
    typealias Check = (id: RequestID, pause: Duration)

    /// The additional pause for each position in the queue.
    ///
    /// If the first request is alive, the others need not ask.
    private static let pausePerPosition: Duration = .milliseconds(2)
    /// The maximum additional pause.
    static let longestPause: Duration = .milliseconds(100)
    /// The interval for checking a tracked key that never expires.
    private static let endlessCheck: Duration = .seconds(60)

    /// The positions in the queue, by key and request.
    private var waiting: [String: [RequestID: Int]] = [:]

    /// Returns when to check the key of a holder that is also tracked.
    static func check(on holder: Holder) -> Duration { (holder.remaining ?? Self.endlessCheck) + Limits.checkSpread }

    /// Returns the foreign holder that a request waits for, if there is one.
    static func holder(in waiting: AcquireReply.Waiting) -> Holder? {
        waiting.blockers.first.flatMap { $0.reference == nil && $0.mode == .exclusive ? $0 : nil }
    }

    /// Adds a request.
    ///
    /// - Returns: Whether the key is tracked already.
    mutating func enter(_ id: RequestID, at position: Int, for key: String) -> Bool {
        defer { self.waiting[key, default: [:]][id] = position }
        return self.waiting[key] != nil
    }

    /// Whether no request waits.
    var isEmpty: Bool { self.waiting.isEmpty }

    /// Returns whether a request waits for a key.
    func isWatched(_ key: String) -> Bool { self.waiting[key] != nil }

    /// Removes all requests for a key.
    mutating func drop(_ key: String) { self.waiting[key] = nil }

    /// Removes all requests.
    mutating func clear() { self.waiting = [:] }

    /// Removes a request.
    mutating func forget(_ id: RequestID, for key: String) {
        self.waiting[key]?[id] = nil
        if self.waiting[key]?.isEmpty == true { self.waiting[key] = nil }
    }

    /// Removes and returns the requests for changed keys; `nil` for all keys.
    mutating func take(_ keys: [String]?) -> [Check] {
        let found: [[RequestID: Int]]
        if let keys {
            found = keys.compactMap { self.waiting.removeValue(forKey: $0) }
        } else {
            found = Array(self.waiting.values)
            self.waiting = [:]
        }
        return found.flatMap(\.self).map { ($0.key, min(Self.pausePerPosition * $0.value, Self.longestPause)) }
    }
}
