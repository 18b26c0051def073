// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
package import HoldfastSystem

/// A change between two reads of a store.
package struct StatusChange: Sendable, Hashable {
    /// A kind of change.
    package enum Kind: String, Sendable, Hashable {
        /// A new owner holds the resource.
        case acquired
        /// An owner does not hold the resource any more, for any reason.
        case ended
        /// A new request waits.
        case waiting
        /// A request does not wait any more, and did not get the lock.
        case left
        /// A lock delay blocks the resource, because its holder vanished.
        case lockDelayed = "resting"
    }

    /// The resource.
    package let resource: Resource
    /// The kind of change.
    package let kind: Kind
    /// The owner; `nil` for a holder of another library and for ``Kind/lockDelayed``.
    package let owner: OwnerID?
    /// The holder as the last read that showed it had it; `nil` if the change concerns none.
    package let holder: Holder?
    /// The details as JSON.
    package let details: JSONValue

    /// Compares two reads: resources in order, and for each resource the ends before the beginnings.
    ///
    /// A change that was undone between the reads is not found.
    package static func between(
        _ before: [Resource: ResourceStatus],
        and after: [Resource: ResourceStatus]
    ) -> [StatusChange] {
        Set(before.keys).union(after.keys).sorted().flatMap { resource in
            let empty = ResourceStatus(resource: resource, holders: [], waiters: [])
            return Self.between(before[resource] ?? empty, and: after[resource] ?? empty)
        }
    }

    private static func between(_ before: ResourceStatus, and after: ResourceStatus) -> [StatusChange] {
        let held = Set(before.holders.map(Self.key))
        let holds = Set(after.holders.map(Self.key))
        let waited = Set(before.waiters.map(\.reference))
        let waits = Set(after.waiters.map(\.reference))
        func change(_ kind: Kind, of holder: Holder) -> StatusChange {
            StatusChange(
                resource: after.resource,
                kind: kind,
                owner: holder.owner,
                holder: holder,
                details: StatusView.json(holder)
            )
        }
        func change(_ kind: Kind, of waiter: Waiter) -> StatusChange {
            StatusChange(
                resource: after.resource,
                kind: kind,
                owner: waiter.owner,
                holder: nil,
                details: StatusView.json(waiter)
            )
        }
        var changes: [StatusChange] = []
        for holder in before.holders where !holds.contains(Self.key(holder)) {
            changes.append(change(.ended, of: holder))
        }
        for waiter in before.waiters where !waits.contains(waiter.reference) && !holds.contains(waiter.reference) {
            changes.append(change(.left, of: waiter))
        }
        for holder in after.holders where !held.contains(Self.key(holder)) {
            changes.append(change(.acquired, of: holder))
        }
        for waiter in after.waiters where !waited.contains(waiter.reference) {
            changes.append(change(.waiting, of: waiter))
        }
        if before.restingFor == nil, after.restingFor != nil {
            changes.append(
                StatusChange(resource: after.resource, kind: .lockDelayed, owner: nil, holder: nil, details: .null)
            )
        }
        return changes
    }

    /// The key that identifies a holder.
    ///
    /// A holder of another library is identified by its mode and its token, if it has one.
    private static func key(_ holder: Holder) -> String {
        holder.reference ?? "foreign \(holder.mode) \(holder.fencingToken?.description ?? "")"
    }
}
