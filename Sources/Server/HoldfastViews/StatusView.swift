// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
package import HoldfastSystem

/// Shows the state of resources, for people and for scripts.
package enum StatusView {
    /// The columns of a list of holders.
    package static let holderColumns: [TextTable.Column] = [
        ("RESOURCE", .left), ("MODE", .left), ("HOLDER", .left), ("HOST", .left), ("PID", .right),
        ("SINCE", .right), ("LEASE LEFT", .right), ("TOKEN", .right), ("WAITERS", .right), ("LABEL", .left),
    ]
    /// The columns of a list of waiters.
    package static let waiterColumns: [TextTable.Column] = [
        ("NEXT", .right), ("WAITER", .left), ("HOST", .left), ("PID", .right), ("MODE", .left), ("FOR", .right),
        ("LABEL", .left),
    ]

    /// A table with a row for each holder, and a row for each resource without holders.
    package static func holders(_ statuses: [ResourceStatus]) -> TextTable {
        var table = TextTable(Self.holderColumns)
        for status in statuses {
            for holder in status.holders { table.append(Self.row(for: holder, of: status)) }
            if status.holders.isEmpty { table.append(Self.row(withoutHolderOf: status)) }
        }
        return table
    }

    /// The cells of a holder, in the order of ``holderColumns``.
    package static func row(for holder: Holder, of status: ResourceStatus) -> [String] {
        let process = holder.owner?.process
        return [
            status.resource.name,
            holder.isAccepting ? "\(holder.mode) (handing over)" : holder.mode.description,
            process?.program ?? "(foreign)",
            process?.host ?? "-",
            process.map { $0.isDetached ? "detached" : String($0.pid) } ?? "-",
            holder.heldFor.map(DurationText.short) ?? "-",
            // Not every tier tells the rest of a claim's lease.
            holder.remaining.map(DurationText.short) ?? (status.resource.cachePath == nil ? "no end" : "-"),
            holder.fencingToken?.description ?? "-",
            String(status.waiterCount),
            [holder.owner?.label, holder.note].compactMap(\.self).joined(separator: "; "),
        ]
    }

    private static func row(withoutHolderOf status: ResourceStatus) -> [String] {
        let state = status.restingFor.map { "resting for \(DurationText.short($0))" } ?? "-"
        return [status.resource.name, state, "-", "-", "-", "-", "-", "-", String(status.waiterCount), ""]
    }

    /// A table of the waiters of a resource, in the order of the queue.
    package static func waiters(_ status: ResourceStatus) -> TextTable {
        var table = TextTable(Self.waiterColumns)
        for (index, waiter) in status.waiters.enumerated() { table.append(Self.row(for: waiter, at: index)) }
        return table
    }

    /// The cells of a waiter, in the order of ``waiterColumns``.
    ///
    /// - Parameters:
    ///   - waiter: The waiter.
    ///   - index: Its position in the queue, from 0.
    /// - Returns: The cells.
    package static func row(for waiter: Waiter, at index: Int) -> [String] {
        let process = waiter.owner?.process
        let others = waiter.waitersInProcess.map { "\($0) wait in this process" }
        return [
            String(index + 1),
            process?.program ?? "(foreign)",
            process?.host ?? "-",
            process.map { String($0.pid) } ?? "-",
            waiter.mode.description,
            waiter.waitingFor.map(DurationText.short) ?? "-",
            [waiter.owner?.label ?? waiter.note, others].compactMap(\.self).joined(separator: "; "),
        ]
    }

    /// A resource as JSON.
    package static func json(_ status: ResourceStatus) -> JSONValue {
        .object([
            "resource": .string(status.resource.name),
            "holders": .array(status.holders.map(Self.json)),
            "waiters": .array(status.waiters.map(Self.json)),
            "resting_for_s": Self.seconds(status.restingFor),
        ])
    }

    /// A holder as JSON.
    package static func json(_ holder: Holder) -> JSONValue {
        .object(
            ["reference": .optional(holder.reference)] + Self.members(holder.owner) + [
                "mode": .string(holder.mode.description),
                "fencing_token": holder.fencingToken.map { .integer(Int64(clamping: $0.rawValue)) } ?? .null,
                "held_for_s": Self.seconds(holder.heldFor),
                "lease_left_s": Self.seconds(holder.remaining),
                "handing_over": .bool(holder.isAccepting),
                "detached": .bool(holder.owner?.process.isDetached == true),
                "note": .optional(holder.note),
            ]
        )
    }

    /// A waiter as JSON.
    package static func json(_ waiter: Waiter) -> JSONValue {
        .object(
            ["reference": .string(waiter.reference)] + Self.members(waiter.owner) + [
                "mode": .string(waiter.mode.description),
                "waiting_for_s": Self.seconds(waiter.waitingFor),
                "waiters_in_process": waiter.waitersInProcess.map { .integer(Int64($0)) } ?? .null,
                "note": .optional(waiter.note),
            ]
        )
    }

    private static func members(_ owner: OwnerID?) -> JSONObject {
        [
            "owner": .optional(owner?.id),
            "program": .optional(owner?.process.program),
            "host": .optional(owner?.process.host),
            "pid": owner.map { .integer(Int64($0.process.pid)) } ?? .null,
            "label": .optional(owner?.label),
        ]
    }

    /// A duration in seconds as JSON; null if it is not known.
    package static func seconds(_ duration: Duration?) -> JSONValue {
        duration.map { .decimal($0.inSeconds, places: 3) } ?? .null
    }
}
