// SPDX-License-Identifier: Apache-2.0

/// The changes that one master has made in one namespace, as far as this process knows of them.
///
/// One ``ServerHistory``, read after the changes, stands for them all. The latest ones are also kept by key and version,
/// for the time until it is read and for servers whose history does not tell. The type is a pure value.
package struct ChangeTrail: Sendable {
    /// A set, removal or invalidation.
    package struct Change: Sendable, Hashable {
        /// The key on the server that has got the version or generation.
        package let key: String
        let version: UInt64
        /// The run of the server that has made it; `nil` if unknown.
        let server: String?
        /// Until when the key must exist; `nil` if unknown.
        let keptUntil: ContinuousClock.Instant?

        /// Creates a change.
        package init(key: String, version: UInt64, server: String?, keptUntil: ContinuousClock.Instant?) {
            (self.key, self.version, self.server, self.keptUntil) = (key, version, server, keptUntil)
        }
    }

    /// How many changes of one run of a server are kept.
    package static let capacity = 32

    /// The history of the master after the changes that are checked.
    private(set) var position: ServerHistory?
    /// The key of a change, by which a cluster finds the successor of the master.
    private(set) var key = ""
    private var changes: [(number: UInt64, change: Change)] = []
    /// The numbers of the last change, and of the last one that is checked.
    private var (last, checked): (UInt64, UInt64) = (0, 0)

    /// Creates a trail without changes, at a position that its master had before the first one.
    package init(at position: ServerHistory?) { self.position = position }

    /// Whether the history has been read since the last change.
    package var isChecked: Bool { self.checked == self.last }

    /// Whether a change that is not checked was made by another run of a server.
    func hasUncheckedChange(outside server: String?) -> Bool {
        self.changes.contains { $0.number > self.checked && $0.change.server != server }
    }

    /// Records a change.
    package mutating func add(_ change: Change) {
        if self.changes.count >= Self.capacity {
            // Changes on a new master must not displace those that it may have lost.
            let oldest = self.changes.firstIndex { $0.change.server == change.server }
            if let index = oldest ?? (self.changes.count >= 2 * Self.capacity ? 0 : nil) {
                self.changes.remove(at: index)
            }
        }
        self.last += 1
        self.key = change.key
        self.changes.append((self.last, change))
    }

    /// Records that a master was checked for the changes of an earlier copy of this trail.
    package mutating func advance(past copy: ChangeTrail, to history: ServerHistory?) {
        (self.position, self.checked) = (history, copy.last)
        if let history { self.changes.removeAll { $0.number <= copy.last && $0.change.server != history.run } }
    }

    // MARK: - Judging

    /// Returns what ids and offsets say about the changes.
    ///
    /// - Parameters:
    ///   - history: The history of the present master; `nil` if it does not tell.
    ///   - isNewConnection: Whether the connection has changed since the last check.
    /// - Returns: The verdict.
    package func verdict(by history: ServerHistory?, isNewConnection: Bool) -> ServerHistory.Verdict {
        guard let history else { return isNewConnection ? .unknown : .kept }
        let verdict = self.position.map(history.verdict) ?? .kept
        return verdict == .kept && self.hasUncheckedChange(outside: history.run) ? .unknown : verdict
    }

    /// Returns the changes whose keys can show a loss: those that the present run of the master has not made itself.
    package func witnesses(for history: ServerHistory?) -> [Change] {
        self.changes.map(\.change).filter { history == nil || $0.server != history?.run }
    }

    /// Decides whether changes are lost if the verdict is `lost` or `unknown`.
    ///
    /// - Parameters:
    ///   - verdict: What ids and offsets say. An offset also counts loads, messages and the writes of other programs.
    ///   - found: Each witness with the version that its key has now: 0 if there is no key, `nil` if that says nothing.
    /// - Returns: Whether they are.
    package static func isLost(_ verdict: ServerHistory.Verdict, found: [(change: Change, version: UInt64?)]) -> Bool {
        if found.contains(where: { $0.version ?? 0 > 0 && $0.version ?? 0 < $0.change.version }) { return true }
        // A server that has the last change has the earlier ones too.
        if let last = found.max(by: { $0.change.version < $1.change.version }), last.version == last.change.version {
            return false
        }
        return verdict == .lost || found.contains { $0.version == 0 }
    }
}
