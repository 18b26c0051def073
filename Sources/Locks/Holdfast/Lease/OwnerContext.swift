// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// The task-local owner of work under a scoped lock, and the locks that it holds.
///
/// Child tasks inherit it.
final class OwnerContext: Sendable {
    @TaskLocal static var current: OwnerContext?

    /// The number of contexts in this process, which is quicker to read than a task-local value.
    private static let count = Atomic(0)

    /// Whether the current task works under a lock that is still held.
    static var holdsLock: Bool {
        Self.count.load(ordering: .relaxed) > 0 && Self.current?.scopes.contains(where: \.core.isHeld) == true
    }

    let owner: OwnerID
    private let core: LeaseCore
    private let engine: Engine
    private let turn: Turn?
    private let work: GuardedWork
    /// The task that waits for the work; `nil` in the outermost scope.
    private let caller: TaskID?
    private let outer: OwnerContext?

    private init(of lease: Lease, work: GuardedWork, caller: TaskID?, outer: OwnerContext?) {
        self.owner = lease.core.owner
        self.core = lease.core
        self.engine = lease.engine
        self.turn = lease.turn
        self.work = work
        self.caller = caller
        self.outer = outer
        Self.count.add(1, ordering: .relaxed)
    }

    deinit { Self.count.subtract(1, ordering: .relaxed) }

    /// Returns the context for work that the current task runs under some leases.
    static func entering(_ leases: [Lease], with work: GuardedWork) -> OwnerContext? {
        var context = Self.current
        let caller = context == nil ? nil : TaskID.current
        for lease in leases { context = OwnerContext(of: lease, work: work, caller: caller, outer: context) }
        return context
    }

    /// This context and the enclosing ones, the innermost first.
    private var scopes: some Sequence<OwnerContext> { sequence(first: self, next: \.outer) }

    /// Returns the innermost turn that a scope has in a lock.
    func turn(in core: LeaseCore) -> Turn? { self.scopes.first { $0.core === core && $0.turn != nil }?.turn }

    /// Returns a task and those that wait for it in other scopes, as far out as the work under a lock.
    func callers(of task: TaskID, under core: LeaseCore) -> [TaskID] {
        let inner = Array(self.scopes.prefix { $0.core !== core })
        let work = (inner.last?.outer ?? self).work
        return [task] + inner.filter { $0.work !== work }.compactMap(\.caller)
    }

    /// Returns whether a task runs the closure of a scope, and so is no child task that such a closure has started.
    func isClosure(_ task: TaskID) -> Bool { self.scopes.contains { $0.work.task == task } }

    /// Returns the lock that this owner holds on a resource in an engine, if any.
    ///
    /// The time is proportional to the depth of nesting.
    func held(_ resource: Resource, of engine: Engine) -> LeaseCore? {
        var context: OwnerContext? = self
        while let next = context {
            if next.engine === engine, next.core.key.resource == resource, next.core.isHeld {
                return next.core
            }
            context = next.outer
        }
        return nil
    }

    /// The resources that the current work holds, with their engines.
    var locks: [(resource: Resource, engine: Engine)] {
        self.scopes.filter(\.core.isHeld).map { ($0.core.key.resource, $0.engine) }
    }

    /// The references of the grants that the current work holds in any store, the innermost first, and then its turns.
    var holding: [String] {
        var cores: [LeaseCore] = []
        for scope in self.scopes where !cores.contains(where: { $0 === scope.core }) { cores.append(scope.core) }
        let turns: [Turn] = self.scopes.compactMap(\.turn)
        return cores.filter(\.isHeld).map(\.key.id.reference) + turns.prefix(Limits.maximumHolding).map(\.reference)
    }
}
