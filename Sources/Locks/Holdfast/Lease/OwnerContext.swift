// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The task-local owner of work under a scoped lock, and the locks that it holds.
///
/// Child tasks inherit it.
final class OwnerContext: Sendable {
    @TaskLocal static var current: OwnerContext?

    let owner: OwnerID
    private let core: LeaseCore
    private let engine: Engine
    private let outer: OwnerContext?

    init(core: LeaseCore, engine: Engine, outer: OwnerContext?) {
        self.owner = core.owner
        self.core = core
        self.engine = engine
        self.outer = outer
    }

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
        sequence(first: self, next: \.outer).filter(\.core.isHeld).map { ($0.core.key.resource, $0.engine) }
    }

    /// The references of the grants that the current work holds in any store, the innermost first.
    var holding: [String] {
        var references: [String] = []
        var context: OwnerContext? = self
        while let next = context {
            let reference = next.core.key.id.reference
            if next.core.isHeld, !references.contains(reference) { references.append(reference) }
            context = next.outer
        }
        return references
    }
}
