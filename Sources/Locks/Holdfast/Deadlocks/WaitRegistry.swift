// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// The requests in all services of this process that have waited for a long time.
///
/// It is used to find deadlocks across several stores.
final class WaitRegistry: Sendable {
    /// The registration of a request.
    struct Ticket: Sendable {
        fileprivate let owner: Key<OwnerID>
        fileprivate let number: UInt64
    }

    /// A resource that an owner waits for in one service.
    struct Wait: Sendable {
        /// The engine of the service.
        let engine: Engine
        /// The resource.
        let resource: Resource
    }

    private struct Entry {
        let engine: Engine
        let suspect: Suspect
    }

    /// A name within one simulation.
    ///
    /// Simulations with the same seed create the same names.
    fileprivate struct Key<Name: Hashable & Sendable>: Hashable, Sendable {
        let world: ObjectIdentifier?
        let name: Name
    }

    private struct State {
        var entries: [Key<OwnerID>: [UInt64: Entry]] = [:]
        var next: UInt64 = 0
        /// Requests that are giving up.
        ///
        /// Their cycles need no other victim.
        var victims: Set<Key<String>> = []
        /// The victim that each registration has claimed.
        var claims: [UInt64: Key<String>] = [:]
    }

    /// The registry of this process.
    static let shared = WaitRegistry()

    private let state = Mutex(State())

    /// Registers a waiting request.
    func enter(_ suspect: Suspect, of engine: Engine) -> Ticket {
        self.state.withLock { state in
            state.next += 1
            let owner = Key(world: engine.world, name: suspect.owner)
            state.entries[owner, default: [:]][state.next] = Entry(engine: engine, suspect: suspect)
            return Ticket(owner: owner, number: state.next)
        }
    }

    /// Removes a request.
    func leave(_ ticket: Ticket) {
        self.state.withLock { state in
            state.entries[ticket.owner]?[ticket.number] = nil
            if let victim = state.claims.removeValue(forKey: ticket.number) { state.victims.remove(victim) }
            if state.entries[ticket.owner]?.isEmpty == true { state.entries[ticket.owner] = nil }
        }
    }

    /// Returns the resources that an owner waits for in other services of this process.
    func waits(of owner: OwnerID, outside engine: Engine) -> [Wait] {
        self.state.withLock { state in
            (state.entries[Key(world: engine.world, name: owner)] ?? [:]).values.compactMap { entry in
                entry.engine === engine ? nil : Wait(engine: entry.engine, resource: entry.suspect.key.resource)
            }
        }
    }

    /// Selects a request as the one that gives up, unless another request of its cycle was selected before.
    ///
    /// Only requests of this process are compared. This is necessary because two stores can disagree about which
    /// request is the youngest.
    ///
    /// - Parameters:
    ///   - deadlock: The cycle.
    ///   - engine: The engine in which the request waits.
    ///   - ticket: The registration of the request. Removing it also removes the selection.
    /// - Returns: Whether the request was selected.
    func claim(_ deadlock: Deadlock, in engine: Engine, with ticket: Ticket) -> Bool {
        let members = deadlock.cycle.map { Key(world: engine.world, name: $0.from.waiter.reference) }
        return self.state.withLock { state in
            guard members.allSatisfy({ !state.victims.contains($0) }) else { return false }
            state.victims.insert(members[0])
            state.claims[ticket.number] = members[0]
            return true
        }
    }
}
