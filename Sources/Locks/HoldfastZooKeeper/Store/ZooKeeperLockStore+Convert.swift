// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import Synchronization

/// Changes of a grant's mode, which replace its node by another one with the same sequence number in one transaction.
///
/// One replacement is sufficient if the new mode is compatible with all modes that the old one permits. Otherwise the
/// node first becomes an *upgrade* node, which blocks new holders. The store then reads the queue, and completes the
/// change, waits, or undoes it. See ``QueueView``.
extension ZooKeeperLockStore {
    /// Changes the mode of a grant; see ``LockStore/convert(_:)``.
    ///
    /// A change to a less restrictive mode takes three round trips. A change to a more restrictive one takes five, or
    /// eight if it is undone. With the layouts `curator-rw` and `kazoo`, the only possible change is from exclusive to
    /// shared, because their readers ignore upgrade nodes.
    ///
    /// - Parameter conversion: The grant and its new mode.
    /// - Returns: The result of the change.
    /// - Throws: ``LockError``. The mode is then unknown unless the message says otherwise.
    public func convert(_ conversion: Conversion) async throws -> ConvertReply {
        if case .permit(of: let count) = conversion.mode, count < 1 {
            throw LockError(.invalidArgument, "a semaphore needs at least 1 permit, not \(count)")
        }
        let id = conversion.key.id
        guard let known = self.entry(of: id) else { return .lost }
        let context = try await self.connect()
        guard known.attempt.epoch == context.connection.epoch else { return .lost }
        // The request can have been granted without this store knowing it yet.
        if case .waiting = known.phase { _ = await self.isGranted(id, in: context) }
        if known.hold?.successor != nil {
            let code = await self.settle(id, in: context)
            guard code == .ok else {
                throw code.error(to: "read a lock below \(known.attempt.parent)", at: self.address)
            }
        }
        guard let entry = self.entry(of: id), let hold = entry.hold else { return .lost }
        try self.checkSupport(of: conversion.mode, from: hold.mode)
        if hold.mode != .exclusive, entry.node?.name.standing == .upgrade {
            if hold.upgrade != nil, conversion.mode == .exclusive {
                guard let others = try await self.otherHolders(beside: entry.attempt, in: context) else { return .lost }
                guard others.isEmpty else {
                    return await self.wait(for: others, below: entry.attempt.parent, in: context)
                }
                return try await self.upgrade(entry.attempt, in: context)
            }
            // An upgrade that is cancelled, or whose reply was lost, must not continue to block new holders.
            guard try await self.replaceNode(of: id, mode: hold.mode, in: context) else {
                return .lost
            }
            if hold.mode == conversion.mode { return .converted(hold.token) }
        } else if hold.mode == conversion.mode {
            return await self.hasNode(id, in: context) ? .converted(hold.token) : .lost
        }
        return try await self.change(hold, of: entry.attempt, as: conversion, in: context)
    }

    private func entry(of id: RequestID) -> QueueMachine.Entry? { self.machine.withLock { $0[id] } }

    private func checkSupport(of new: LockMode, from old: LockMode) throws(LockError) {
        guard self.configuration.layout != .curator, old != new, old != .exclusive || new != .shared else { return }
        throw LockError(
            .unsupported,
            "the \(self.configuration.layout.rawValue) layout of the ZooKeeper store supports only the "
                + "change from exclusive to shared"
        )
    }

    private func change(
        _ hold: QueueMachine.Hold,
        of attempt: Attempt,
        as conversion: Conversion,
        in context: CallContext
    ) async throws -> ConvertReply {
        let id = attempt.request.id
        let (old, new) = (hold.mode, conversion.mode)
        if old != .exclusive, old != .update || new != .shared {
            // The new mode can be more restrictive, so new holders are blocked until the others are known.
            guard try await self.replaceNode(of: id, mode: old, upgrading: conversion, in: context),
                let others = try await self.otherHolders(beside: attempt, in: context)
            else { return .lost }
            if !new.isCompatible(with: others.map(\.mode)) {
                if conversion.contention == .queue, new == .exclusive, old == .update {
                    let step = QueueMachine.ConversionStep.waiting(behind: others[0])
                    self.handle(.conversion(attempt, step), in: context)
                    return await self.wait(for: others, below: attempt.parent, in: context)
                }
                guard try await self.replaceNode(of: id, mode: old, in: context) else { return .lost }
                return .busy(blockers: await self.describe(others, below: attempt.parent, in: context))
            }
            if new == .exclusive { return try await self.upgrade(attempt, in: context) }
        }
        let isReplaced = try await self.replaceNode(of: id, mode: new, in: context)
        return isReplaced ? .converted(hold.token) : .lost
    }

    // MARK: - Becoming exclusive

    /// Returns the other holders of a lock for a grant with an upgrade node, or `nil` if the grant is lost.
    private func otherHolders(
        beside attempt: Attempt,
        in context: CallContext
    ) async throws(LockError) -> [LockName]? {
        switch await self.ask(for: self.askers.holders, in: context, { .listHolders(attempt.request.id, asker: $0) }) {
        case .success(let others): return others
        case .failed(let code): throw code.error(to: "list \(attempt.parent)", at: self.address)
        case .lost: return nil
        }
    }

    /// Makes a grant exclusive; there must be no other holder.
    private func upgrade(_ attempt: Attempt, in context: CallContext) async throws(LockError) -> ConvertReply {
        switch await self.ask(for: self.askers.upgrade, in: context, { .upgrade(attempt.request.id, asker: $0) }) {
        case .success(let token): return .converted(token)
        case .failed(let code): throw code.error(to: "take a token at \(attempt.parent)", at: self.address)
        case .lost: return .lost
        }
    }

    /// Returns the reply for a grant that waits for exclusive mode.
    private func wait(for others: [LockName], below parent: String, in context: CallContext) async -> ConvertReply {
        .waiting(
            AcquireReply.Waiting(
                position: 0,
                checkAfter: self.configuration.sessionTimeout,
                blockers: await self.describe(others, below: parent, in: context)
            )
        )
    }

    // MARK: - Replacing the node

    /// How often a node is replaced while others write to it.
    private static let maximumReplacements = 5

    /// Replaces the node of a grant.
    ///
    /// With a conversion, the new node is an upgrade node, and names the locks that its owner holds while it waits.
    ///
    /// - Returns: Whether the lock is still held.
    private func replaceNode(
        of id: RequestID,
        mode: LockMode,
        upgrading conversion: Conversion? = nil,
        in context: CallContext
    ) async throws(LockError) -> Bool {
        for _ in 0..<Self.maximumReplacements {
            guard let entry = self.entry(of: id), entry.hold != nil, let path = entry.path, let old = entry.node else {
                return false
            }
            // A request to release the lock is in the data of the old node, and would be lost with it.
            let present = await context.reply(to: .read(path: path))
            self.handle(.read(entry.attempt, node: old.name.text, watch: nil, present), in: context)
            guard present.code != .noNode else { return false }
            guard present.code == .ok, let version = present.stat?.version else {
                throw present.code.error(to: "read a lock below \(entry.attempt.parent)", at: self.address)
            }
            let name = LockName(
                guid: self.machine.withLock { $0.nextGUID(for: id) },
                mode: mode,
                standing: conversion == nil ? .held : .upgrade,
                sequence: old.name.sequence,
                layout: self.configuration.layout
            )
            let replacement = Replacement(
                old: old.name,
                version: version,
                new: name,
                holding: conversion?.holding ?? []
            )
            if let isHeld = try await self.perform(replacement, of: entry.attempt, in: context) { return isHeld }
        }
        throw LockError(.storeUnavailable, "others changed the lock at each attempt to change its mode")
    }

    /// The replacement of one version of a grant's node.
    private struct Replacement {
        let old: LockName
        let version: Int32
        let new: LockName
        let holding: [String]
    }

    /// - Returns: Whether the lock is still held; `nil` if the node has another version by now.
    private func perform(
        _ replacement: Replacement,
        of attempt: Attempt,
        in context: CallContext
    ) async throws(LockError) -> Bool? {
        let id = attempt.request.id
        let old = replacement.old
        let name = replacement.new
        guard let hold = self.entry(of: id)?.hold else { return false }
        let data = NodeData(
            owner: attempt.request.owner,
            session: self.session.timeout,
            holding: replacement.holding,
            token: hold.token.rawValue,
            revoke: hold.isRevocationRequested,
            held: hold.since.duration(to: .now)
        )
        self.handle(.conversion(attempt, .replacing(by: name)), in: context)
        guard self.entry(of: id)?.hold?.successor == name else { return false }
        let (path, newPath) = (
            LockPath.child(old.text, of: attempt.parent), LockPath.child(name.text, of: attempt.parent)
        )
        let reply = await context.reply(
            to: .replace(path: path, version: replacement.version, by: newPath, data: data.bytes(with: self.owners))
        )
        guard reply.code == .ok else {
            self.handle(.conversion(attempt, reply.code.hadNoEffect ? .kept(without: name) : .unsettled), in: context)
            if reply.code == .badVersion { return nil }
            guard reply.code == .noNode else {
                throw reply.code.error(to: "change a lock below \(attempt.parent)", at: self.address)
            }
            self.handle(.changed(attempt, node: old.text, isDeleted: true), in: context)
            return false
        }
        let found = await context.reply(to: .read(path: newPath))
        guard found.code == .ok || found.code == .noNode else {
            self.handle(.conversion(attempt, .unsettled), in: context)
            throw found.code.error(to: "read a lock below \(attempt.parent)", at: self.address)
        }
        self.handle(.conversion(attempt, .replaced(by: name, found)), in: context)
        return self.entry(of: id)?.hold != nil
    }

    /// Finds out which node a grant has, after the reply to a replacement was lost.
    ///
    /// - Returns: `ok`, or the error of the attempt.
    func settle(_ id: RequestID, in context: CallContext) async -> ServerCode {
        await self.ask(for: self.askers.settle, in: context) { .settle(id, asker: $0) }
    }

    /// Returns whether the node of a grant exists, and reads it unless it is watched.
    private func hasNode(_ id: RequestID, in context: CallContext) async -> Bool {
        guard let entry = self.entry(of: id), let path = entry.path, entry.hold?.isWatched == false else { return true }
        let reply = await context.reply(to: .read(path: path))
        guard let node = entry.node?.name.text else { return true }
        self.handle(.read(entry.attempt, node: node, watch: nil, reply), in: context)
        return reply.code != .noNode
    }
}
