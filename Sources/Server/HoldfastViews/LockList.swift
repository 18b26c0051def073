// SPDX-License-Identifier: Apache-2.0

package import Holdfast
package import HoldfastCore
package import HoldfastSystem

/// The lists of holders and waiters.
package enum LockList: String, Sendable, CaseIterable {
    /// Who holds a lock.
    case holders
    /// Who waits for a lock.
    case waiters
    /// Who keeps others waiting and does not wait.
    case blockers

    /// The orders of a list.
    package enum Order: String, Sendable, CaseIterable {
        /// By the name of the lock.
        case name
        /// The longest time first: held, waiting, or kept waiting.
        case time
        /// The most waiters first; in the list of waiters, the next in line first.
        case waiters
    }

    /// The order in which the list is most useful.
    package var usualOrder: Order {
        switch self {
        case .holders: .name
        case .waiters: .time
        case .blockers: .waiters
        }
    }

    /// The columns of the list.
    package var columns: [TextTable.Column] {
        switch self {
        case .holders: StatusView.holderColumns
        case .waiters: [("RESOURCE", .left)] + StatusView.waiterColumns
        case .blockers: [("BLOCKED", .right), ("LONGEST WAIT", .right)] + StatusView.holderColumns
        }
    }

    /// The rows of a list.
    ///
    /// - Parameters:
    ///   - overview: The locks.
    ///   - order: The order.
    ///   - filter: A string that rows contain, with the wildcards `*` and `?`; empty for all rows.
    /// - Returns: The rows.
    package func rows(of overview: LockOverview, by order: Order, matching filter: String) -> [LockRow] {
        var rows: [LockRow] =
            switch self {
            case .holders:
                overview.resources.flatMap { status in
                    status.holders.map { LockRow(status: status, subject: .holder($0)) }
                }
            case .waiters:
                overview.resources.flatMap { status in
                    status.waiters.enumerated().map { LockRow(status: status, subject: .waiter($1, index: $0)) }
                }
            case .blockers:
                overview.oldestBlockers.compactMap { blocker in
                    overview.statuses[blocker.resource].map { LockRow(status: $0, subject: .blocker(blocker)) }
                }
            }
        if !filter.isEmpty {
            let pattern = ResourcePattern("*\(filter.lowercased())*")
            rows = rows.filter { $0.matches(pattern) }
        }
        switch order {
        case .name: return self == .blockers ? rows.sorted { $0.status.resource < $1.status.resource } : rows
        // Rows without a time come last.
        case .time: return rows.stablySorted { ($0.time ?? .zero - .seconds(1)) > ($1.time ?? .zero - .seconds(1)) }
        case .waiters: return rows.stablySorted { $0.weight > $1.weight }
        }
    }
}

extension [LockRow] {
    /// Sorts rows, and keeps the order of those that are equal, so that rows do not jump at each read.
    fileprivate func stablySorted(by comesFirst: (LockRow, LockRow) -> Bool) -> [LockRow] {
        self.enumerated().sorted { left, right in
            comesFirst(left.element, right.element)
                || !comesFirst(right.element, left.element) && left.offset < right.offset
        }.map(\.element)
    }
}

/// A row of such a list.
package struct LockRow: Sendable {
    enum Subject: Sendable {
        case holder(Holder)
        case waiter(Waiter, index: Int)
        case blocker(Blocker)
    }

    /// The lock.
    package let status: ResourceStatus
    let subject: Subject

    /// What identifies the row in the next read.
    package var key: String {
        switch self.subject {
        case .holder(let holder): "\(self.status.resource) \(holder.reference ?? "")"
        case .waiter(let waiter, _): "\(self.status.resource) \(waiter.reference)"
        case .blocker(let blocker): "\(self.status.resource) \(blocker.holder.reference ?? "")"
        }
    }

    var time: Duration? {
        switch self.subject {
        case .holder(let holder): holder.heldFor
        case .waiter(let waiter, _): waiter.waitingFor
        case .blocker(let blocker): blocker.longestWait
        }
    }

    var weight: Int {
        switch self.subject {
        case .holder: self.status.waiterCount
        case .waiter(_, let index): -index
        case .blocker(let blocker): blocker.blocked
        }
    }

    /// Whether the row is part of a deadlock.
    package var isDeadlocked: Bool {
        if case .blocker(let blocker) = self.subject { blocker.isDeadlocked } else { false }
    }

    /// The cells, in the order of the columns of the list.
    package var cells: [String] {
        switch self.subject {
        case .holder(let holder): return StatusView.row(for: holder, of: self.status)
        case .waiter(let waiter, let index):
            return [self.status.resource.name] + StatusView.row(for: waiter, at: index)
        case .blocker(let blocker):
            let wait = blocker.longestWait.map(DurationText.short) ?? "-"
            return ["\(blocker.blocked)", wait] + StatusView.row(for: blocker.holder, of: self.status)
        }
    }

    private var owner: OwnerID? {
        switch self.subject {
        case .holder(let holder): holder.owner
        case .waiter(let waiter, _): waiter.owner
        case .blocker(let blocker): blocker.holder.owner
        }
    }

    /// Whether the name of the lock, the process or the label contains a string.
    func matches(_ pattern: ResourcePattern) -> Bool {
        let texts = [self.status.resource.name, self.owner?.process.name, self.owner?.label].compactMap(\.self)
        return texts.contains { pattern.matches(text: $0.lowercased()) }
    }
}

extension LockRow {
    /// The row as JSON.
    ///
    /// Tokens are strings, because JavaScript changes large numbers.
    package var json: JSONValue {
        var row: JSONObject = ["resource": .string(self.status.resource.name)]
        switch self.subject {
        case .holder(let holder): row += Self.members(of: holder, in: self.status)
        case .waiter(let waiter, let index):
            row["place"] = .integer(Int64(index + 1))
            row += Self.members(StatusView.json(waiter))
        case .blocker(let blocker):
            row["blocked"] = .integer(Int64(blocker.blocked))
            row["longest_wait_s"] = StatusView.seconds(blocker.longestWait)
            row["deadlocked"] = .bool(blocker.isDeadlocked)
            row += Self.members(of: blocker.holder, in: self.status)
        }
        return .object(row)
    }

    private static func members(of holder: Holder, in status: ResourceStatus) -> JSONObject {
        var members = self.members(StatusView.json(holder))
        members["fencing_token"] = .optional(holder.fencingToken?.description)
        members["waiters"] = .integer(Int64(status.waiterCount))
        return members
    }

    private static func members(_ json: JSONValue) -> JSONObject {
        if case .object(let members) = json { members } else { [:] }
    }
}
