// SPDX-License-Identifier: Apache-2.0

/// The kind of a statement, which decides how long it can wait for a connection.
package enum PostgresPriority: Sendable {
    case renewal, lock, cache
}

/// Decides which caller gets which connection of a pool.
///
/// Renewals come first, and the others in their order. Neither locks nor caches get all connections, so a renewal or a
/// lock never depends on the end of a statement of a cache, unless the server allows only one connection.
package struct PoolState<Session, Caller> {
    /// A caller's right to one connection, until it reports how that has ended.
    package struct Turn {
        /// The caller.
        package let caller: Caller
        /// The connection; `nil` if the caller has to open one.
        package let session: Session?
    }

    /// How long the pool opens no further connection after the server has refused one.
    package static var refusalPause: Duration { .seconds(10) }

    private let size: Int
    /// How many connections the server has allowed, and until when that counts.
    private var allowance: (count: Int, end: ContinuousClock.Instant)?
    /// The most recently used session is the last.
    private var idle: [Session] = []
    private var busy: [PostgresPriority] = []
    private var waiting: [(priority: PostgresPriority, caller: Caller)] = []

    package init(size: Int) { self.size = size }

    /// The connections that are open or being opened.
    package var count: Int { self.idle.count + self.busy.count }

    /// Adds a caller to the queue.
    package mutating func enqueue(_ caller: Caller, priority: PostgresPriority) {
        let index = priority == .renewal ? self.waiting.firstIndex { $0.priority != .renewal } : nil
        self.waiting.insert((priority, caller), at: index ?? self.waiting.endIndex)
    }

    /// Returns the callers that can go on; call it after each change.
    package mutating func admit(reusing isUsable: (Session) -> Bool) -> [Turn] {
        self.idle.removeAll { !isUsable($0) }
        let limit = self.allowance?.count ?? self.size
        var turns: [Turn] = []
        while self.busy.count < limit,
            let index = self.waiting.firstIndex(where: { self.hasRoom(for: $0.priority, among: limit) })
        {
            let (priority, caller) = self.waiting.remove(at: index)
            self.busy.append(priority)
            turns.append(Turn(caller: caller, session: self.idle.popLast()))
        }
        return turns
    }

    /// Ends a turn whose connection still works.
    package mutating func release(_ session: Session, priority: PostgresPriority, at now: ContinuousClock.Instant) {
        self.endTurn(of: priority)
        self.idle.append(session)
        if let allowance = self.allowance, allowance.end <= now { self.allowance = nil }
    }

    /// Ends a turn whose connection has failed.
    ///
    /// - Returns: The callers that fail too, so that none waits for several timeouts.
    package mutating func lose(priority: PostgresPriority) -> [Caller] {
        self.endTurn(of: priority)
        // What has ended one connection has probably ended the others too, and each would cost a timeout.
        (self.idle, self.allowance) = ([], nil)
        return self.dequeue { $0 == priority }
    }

    /// Ends a turn whose connection could not be opened; the callers then share those that are open.
    ///
    /// - Returns: The callers that fail too, because there is none.
    package mutating func refuse(priority: PostgresPriority, at now: ContinuousClock.Instant) -> [Caller] {
        self.endTurn(of: priority)
        self.allowance = self.count > 0 ? (self.count, now + Self.refusalPause) : nil
        return self.count > 0 ? [] : self.dequeue { _ in true }
    }

    private func hasRoom(for priority: PostgresPriority, among limit: Int) -> Bool {
        priority == .renewal || self.busy.count { $0 == priority } < max(1, limit - 1)
    }

    private mutating func endTurn(of priority: PostgresPriority) {
        if let index = self.busy.firstIndex(of: priority) { self.busy.remove(at: index) }
    }

    private mutating func dequeue(where matches: (PostgresPriority) -> Bool) -> [Caller] {
        defer { self.waiting.removeAll { matches($0.priority) } }
        return self.waiting.filter { matches($0.priority) }.map { $0.caller }
    }
}

extension PoolState: Sendable where Session: Sendable, Caller: Sendable {}
extension PoolState.Turn: Sendable where Session: Sendable, Caller: Sendable {}
