// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
package import HoldfastSystem

/// Explains why a resource is not free: its holders, what they wait for, and so on.
package struct WhyView: Sendable {
    private let name: Resource
    private let statuses: [Resource: ResourceStatus]
    private let deadlocks: [Deadlock]
    private let hasEnded: @Sendable (ProcessIdentity) -> Bool
    /// Whether the resource stands for a claim in a tier, which cannot be revoked.
    private var isClaim = false

    /// The open transaction that has locked a row of the resource, if the store was asked.
    package var blockingTransaction: String?

    /// Explains a resource.
    ///
    /// - Parameters:
    ///   - name: The resource.
    ///   - statuses: The resource and those that its holders wait for, as far as they are known.
    ///   - hasEnded: Whether a process is known to have ended.
    package init(
        _ name: Resource,
        statuses: [ResourceStatus],
        hasEnded: @escaping @Sendable (ProcessIdentity) -> Bool = LocalProcess.hasEnded
    ) {
        self.hasEnded = hasEnded
        self.name = name
        self.statuses = Dictionary(statuses.map { ($0.resource, $0) }) { $1 }
        self.deadlocks = WaitForGraph(statuses).deadlocks
    }

    /// Explains the claim of a load.
    package init(claim: ResourceStatus) {
        self.init(claim.resource, statuses: [claim])
        self.isClaim = true
    }

    /// Whether nobody holds the resource or waits for it.
    package var isFree: Bool { self.statuses[self.name]?.isFree ?? true }

    private struct Step {
        let depth: Int
        let resource: Resource
        let holder: Holder
        /// The requests that wait while the holder keeps this grant.
        let waits: [(resource: Resource, waiter: Waiter)]
        /// Whether the waits of this holder were listed before.
        let isRepeated: Bool
    }

    /// All holders in the chain, beginning with those of the resource.
    private var steps: [Step] {
        var steps: [Step] = []
        var seen: Set<Resource> = []
        func visit(_ resource: Resource, depth: Int) {
            let isNew = seen.insert(resource).inserted
            for holder in self.statuses[resource]?.holders ?? [] {
                let waits = holder.reference.map(self.waits) ?? []
                steps.append(
                    Step(depth: depth, resource: resource, holder: holder, waits: waits, isRepeated: !isNew)
                )
                if isNew { for wait in waits { visit(wait.resource, depth: depth + 1) } }
            }
        }
        visit(self.name, depth: 0)
        return steps
    }

    private func waits(keeping reference: String) -> [(resource: Resource, waiter: Waiter)] {
        self.statuses.values.sorted { $0.resource < $1.resource }.flatMap { status in
            status.waiters.filter { $0.holding.contains(reference) }.map { (status.resource, $0) }
        }
    }

    /// Lines for people; the last one contains advice.
    package var lines: [String] {
        // The note of a holder names it already.
        guard let transaction = self.blockingTransaction, !self.steps.contains(where: { $0.holder.note != nil }) else {
            return self.linesOnHolders
        }
        return self.linesOnHolders + [
            "A row of this name is locked by \(TerminalText.escaped(transaction)). If nobody will end it: "
                + "SELECT pg_terminate_backend(PID)"
        ]
    }

    private var linesOnHolders: [String] {
        let status = self.statuses[self.name]
        if let status, status.completion != nil, let holder = status.holders.first,
            let purpose = Self.purpose(of: holder, on: self.name, hasEnded: false)
        {
            return [purpose]
        }
        let steps = self.steps
        guard !steps.isEmpty else { return [self.withoutHolder(status)] }
        var lines = steps.map { step in
            let indent = String(repeating: "  ", count: step.depth)
            var line = "\(indent)'\(Self.shown(step.resource))' is held by \(Self.shown(step.holder))"
            for wait in step.waits {
                let since = wait.waiter.waitingFor.map { " since \(DurationText.short($0))" } ?? ""
                line += ", which waits for '\(Self.shown(wait.resource))'\(since)"
            }
            return step.isRepeated ? "\(line) (see above)" : line
        }
        if let status, !status.waiters.isEmpty { lines.append(Self.waiters(of: status)) }
        lines += self.advice(steps)
        return lines
    }

    private static func waiters(of status: ResourceStatus) -> String {
        let count = status.waiterCount
        let longest = status.longestWait.map { "; the longest wait is \(DurationText.short($0))" } ?? ""
        return
            "\(count) \(count == 1 ? "request waits" : "requests wait") for '\(Self.shown(status.resource))'\(longest)"
    }

    private func withoutHolder(_ status: ResourceStatus?) -> String {
        guard let lockDelay = status?.restingFor else { return Self.absence(of: self.name) }
        return "'\(Self.shown(self.name))' is blocked for another \(DurationText.short(lockDelay)) by its lock delay, "
            + "because its holder vanished"
    }

    /// Says that a name has no lock, and what else it could stand for.
    package static func absence(of resource: Resource) -> String {
        let absence = "No lock named '\(Self.shown(resource))' is held"
        guard resource.name.contains(where: { $0 == "*" || $0 == "?" }) else {
            return "\(absence). Rate limits are not shown here."
        }
        return "\(absence). To list the locks that match it as a pattern: holdfast ls "
            + TerminalText.escaped(ShellText.quoted(resource.name))
    }

    private func advice(_ steps: [Step]) -> [String] {
        if !self.deadlocks.isEmpty {
            return self.deadlocks.map { deadlock in
                let victim = deadlock.victim.waiter.owner?.description ?? "one of them"
                let lock = ShellText.quoted((deadlock.cycle.first?.from.resource ?? self.name).name)
                return "Deadlock, these wait for each other: \(TerminalText.escaped(deadlock.description)). "
                    + "Deadlock detection ends the request of \(TerminalText.escaped(victim)); if it is off or only reports, "
                    + "ask one of them to release its lock: holdfast revoke \(lock)"
            }
        }
        let roots = steps.filter { $0.waits.isEmpty && !$0.isRepeated }
        return roots.map { root in
            let end = root.holder.remaining.map { "; its lease ends in \(DurationText.short($0)) unless renewed" } ?? ""
            if self.isClaim {
                return "That process loads this key for all\(end). If it dies or times out, another one takes over."
            }
            let revoke = "holdfast revoke \(ShellText.quoted(root.resource.name))"
            guard let owner = root.holder.owner else {
                if root.holder.remaining == nil, root.holder.note == nil {
                    return "Blocked by a lock of another library without an end, or by other data of this name. Look "
                        + "at it first; this deletes it only if it looks like a lock: \(revoke) --force"
                }
                // Holders of most other libraries cannot be asked.
                return "Blocked by \(Self.process(of: root.holder))\(end). To take the lock away: \(revoke) --force"
            }
            let hasEnded = self.hasEnded(owner.process)
            if let purpose = Self.purpose(of: root.holder, on: root.resource, hasEnded: hasEnded) { return purpose }
            if hasEnded {
                return "Its process, \(Self.process(of: root.holder)), has ended\(end). If no script renews it with "
                    + "`holdfast renew`, free it: \(revoke) --force"
            }
            // A run of a job ignores `revoke`.
            if owner.isStandby, owner.isOfSchedule {
                let cancel = "holdfast jobs --cancel \(ShellText.quoted(root.resource.name))"
                return "Blocked by a run of that job in \(Self.process(of: root.holder)). To end the run: \(cancel)"
            }
            return "Blocked by \(Self.process(of: root.holder))\(end). To ask it to release the lock: \(revoke)"
        }
    }

    /// Explains a lock that is meant to outlive its process, or returns `nil` for any other lock.
    package static func purpose(of holder: Holder, on resource: Resource, hasEnded: Bool) -> String? {
        let end = holder.remaining.map { "in \(DurationText.short($0))" } ?? "with its lease"
        if resource.isRecordName, let completion = holder.completion {
            return
                "This is the record that a job of `once` or of a schedule \(completion == .done ? "is done" : "has failed"), "
                + "and it keeps the job from running again. It ends by itself \(end)."
        }
        guard let owner = holder.owner else { return nil }
        if let note = holder.note { return "Its lease is over, but \(TerminalText.escaped(note))." }
        let isDetached = owner.process.isDetached
        guard let minimum = MinimumHold.duration(in: owner.process.program) else {
            return isDetached
                ? "The lock is detached: no process holds it, and it is meant to stay, as for a reservation or a script. "
                    + "It ends by itself \(end), unless whoever has its grant renews or releases it." : nil
        }
        if hasEnded || isDetached {
            return "Its command has ended, and --at-least keeps the lock so that the job does not run again too soon. "
                + "It ends by itself \(end)."
        }
        let rest = minimum - (holder.heldFor ?? .zero)
        guard rest > .zero else { return nil }
        return
            "Blocked by \(Self.process(of: holder)). Even if its command has ended, --at-least keeps the lock so that "
            + "the job does not run again too soon. It ends by itself in \(DurationText.short(rest)), or when the "
            + "command ends if that is later."
    }

    /// The explanation as JSON: the steps in order.
    package var json: JSONValue {
        .object([
            "resource": .string(self.name.name),
            "free": .bool(self.isFree),
            "chain": .array(
                self.steps.map { step in
                    .object([
                        "depth": .integer(Int64(step.depth)),
                        "resource": .string(step.resource.name),
                        "holder": StatusView.json(step.holder),
                        "waits_for": .array(step.waits.map { .string($0.resource.name) }),
                    ])
                }
            ),
            "deadlocks": .array(self.deadlocks.map { .string($0.description) }),
            "blocking_transaction": self.blockingTransaction.map { .string($0) } ?? .null,
        ])
    }

    private static func shown(_ resource: Resource) -> String { TerminalText.escaped(resource.name) }

    private static func shown(_ holder: Holder) -> String {
        let since = holder.heldFor.map { " for \(DurationText.short($0))" } ?? ""
        // The advice has the note of an owner.
        return "\(TerminalText.escaped(holder.owner?.description ?? holder.name))\(since) (\(holder.mode))"
    }

    private static func process(of holder: Holder) -> String {
        guard let owner = holder.owner else {
            guard let note = holder.note else { return "a holder of another library" }
            return "a holder of another library, '\(TerminalText.escaped(note))'"
        }
        let process = owner.process
        let label = owner.label.map { " (\(TerminalText.escaped($0)))" } ?? ""
        // Clients over HTTP have no process id, and `kill 0` would end the reader's own processes.
        let pid = process.pid == 0 ? "" : ", pid \(process.pid)"
        return "\(TerminalText.escaped(process.program))\(label)\(pid) on \(TerminalText.escaped(process.host))"
    }
}
