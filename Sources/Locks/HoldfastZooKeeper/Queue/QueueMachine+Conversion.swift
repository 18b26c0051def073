// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// Changes of a grant's mode, which replace the grant's node by another one.
///
/// During the replacement, the grant has two names, and only the servers know which of the two nodes exists. A grant
/// that asks for exclusive mode gets an *upgrade* node. It becomes exclusive when no other request holds the lock.
/// Until then it watches the node of one of the other holders.
extension QueueMachine {
    /// A step in the change of a grant's mode.
    enum ConversionStep: Sendable {
        /// The grant's node is about to be replaced by a node with this name.
        case replacing(by: LockName)
        /// The node was replaced, and the new one was read.
        case replaced(by: LockName, CallReply)
        /// The replacement failed, so the grant keeps its node.
        case kept(without: LockName)
        /// The reply was lost, so it is unknown which node exists.
        case unsettled
        /// The grant waits for exclusive mode until another holder's node is deleted.
        ///
        /// The references of the other grants that the owner holds are used to find deadlocks.
        case waiting(behind: LockName)
    }

    mutating func convert(_ attempt: Attempt, step: ConversionStep) {
        let id = attempt.request.id
        guard let entry = self.entries[id], entry.attempt === attempt, let hold = entry.hold else { return }
        switch step {
        case .replacing(let name):
            guard hold.successor == nil else { return }
            self.unwatch(hold.watch)
            self.unwatch(hold.upgrade?.watch)
            self.entries[id]?.hold?.successor = name
            self.entries[id]?.hold?.watch = nil
            self.entries[id]?.hold?.isWatched = false
            self.entries[id]?.hold?.upgrade?.watch = nil
            self.entries[id]?.hold?.upgrade?.blocker = nil
        case .replaced(let name, let reply): self.adopt(name, reply: reply, of: id)
        case .kept(let name): if hold.successor == name { self.entries[id]?.hold?.successor = nil }
        case .unsettled: self.entries[id]?.hold?.isUnsettled = hold.successor != nil
        case .waiting(let other):
            self.entries[id]?.hold?.upgrade = Upgrade()
            self.wait(toUpgrade: id, behind: other.text)
        }
    }

    /// Records the new node of a grant, or the loss of the lock if that node does not exist.
    private mutating func adopt(_ name: LockName, reply: CallReply, of id: RequestID) {
        // Two checks can both have found the node.
        guard let entry = self.entries[id], entry.hold?.successor == name else { return }
        self.entries[id]?.hold?.successor = nil
        guard reply.code == .ok, let created = reply.stat?.created else { return self.lose(id) }
        if let old = entry.node { self.owners[old.name.text] = nil }
        self.owners[name.text] = id
        self.entries[id]?.node = Node(name: name, created: created)
        // The new node already records since when the lock is held.
        self.entries[id]?.hold?.waitNote = .done
        if name.standing != .upgrade {
            self.entries[id]?.hold?.mode = name.mode
            self.entries[id]?.hold?.upgrade = nil
            self.deleteRegistration(of: id)
        }
        self.watchOwnNode(of: id)
        self.wake(entry.followers, below: entry.attempt.parent)
    }

    // MARK: - After a lost answer

    mutating func settle(_ id: RequestID, asker: Asker<ServerCode>? = nil) {
        guard let entry = self.entries[id], let successor = entry.hold?.successor else {
            if let asker { self.answer(.settle(asker, .ok)) }
            return
        }
        if let asker { self.conversionAskers[id, default: ConversionAskers()].settle.append(asker) }
        self.entries[id]?.hold?.isUnsettled = false
        self.effects.append(.settle(entry.attempt, successor: successor))
    }

    mutating func settled(_ attempt: Attempt, successor: LockName, reply: CallReply) {
        let id = attempt.request.id
        let isKnown = reply.code == .ok || reply.code == .noNode
        switch reply.code {
        case .ok: self.convert(attempt, step: .replaced(by: successor, reply))
        case .noNode: self.convert(attempt, step: .kept(without: successor))
        default: self.convert(attempt, step: .unsettled)
        }
        for asker in self.takeAskers(\.settle, of: id) { self.answer(.settle(asker, isKnown ? .ok : reply.code)) }
    }

    // MARK: - Becoming exclusive

    /// Lists the other holders of a grant's lock, whose node is an upgrade node.
    mutating func listHolders(beside id: RequestID, asker: Asker<GrantResult<[LockName]>>? = nil) {
        guard let entry = self.entries[id], let hold = entry.hold else {
            if let asker { self.answer(.holders(asker, .lost)) }
            return
        }
        if let asker {
            self.conversionAskers[id, default: ConversionAskers()].holders.append(asker)
        } else {
            self.unwatch(hold.upgrade?.watch)
            self.entries[id]?.hold?.upgrade?.watch = nil
            self.entries[id]?.hold?.upgrade?.blocker = nil
            self.entries[id]?.hold?.upgrade?.isChecking = true
        }
        self.effects.append(.listHolders(entry.attempt))
    }

    mutating func listedHolders(_ reply: CallReply, beside attempt: Attempt, at now: Instant) {
        let id = attempt.request.id
        guard let entry = self.entries[id], entry.attempt === attempt else { return }
        guard reply.code == .ok else { return self.failHolderCheck(attempt, with: reply.code, at: now) }
        let view = QueueView(reply.children, layout: self.layout)
        guard let index = entry.node.flatMap({ view.index(of: $0.name.text) }) else {
            // Either the grant has another node by now, or its watch reports that the lock is lost.
            self.watchOwnNode(of: id)
            return self.failHolderCheck(attempt, with: .late, at: now)
        }
        // Requests behind the node hold the lock if they are older, so their nodes have to be read.
        let candidates = view.olderCandidates(behind: index).map { view.contenders[$0].text }
        guard !candidates.isEmpty else { return self.found(view, nodes: [], beside: attempt, at: now) }
        self.effects.append(.readHolders(candidates, view, for: attempt))
    }

    /// Makes a grant exclusive if there is no other holder, or lets it wait for one of the others.
    mutating func found(
        _ view: QueueView,
        nodes: [(name: String, reply: CallReply)],
        beside attempt: Attempt,
        at now: Instant
    ) {
        let id = attempt.request.id
        guard let entry = self.entries[id], entry.attempt === attempt else { return }
        guard let node = entry.node, let index = view.index(of: node.name.text) else {
            return self.failHolderCheck(attempt, with: .late, at: now)
        }
        var created = [node.name.text: node.created]
        for (name, reply) in nodes {
            // A node that was deleted in the meantime holds nothing.
            created[name] = reply.code == .noNode ? .max : reply.stat?.created
        }
        let others = view.others(besides: index, created: created).map { view.contenders[$0] }
        for asker in self.takeAskers(\.holders, of: id) { self.answer(.holders(asker, .success(others))) }
        guard entry.hold?.upgrade != nil else { return }
        if let first = others.first {
            self.wait(toUpgrade: id, behind: first.text)
        } else {
            self.effects.append(.readLock(attempt))
        }
    }

    /// Lets a grant wait until the node of another holder is deleted.
    private mutating func wait(toUpgrade id: RequestID, behind node: String) {
        guard let entry = self.entries[id], let upgrade = entry.hold?.upgrade else { return }
        self.entries[id]?.hold?.upgrade?.isChecking = false
        self.entries[id]?.pause = nil
        guard upgrade.blocker != node else { return }
        self.unwatch(upgrade.watch)
        self.entries[id]?.hold?.upgrade?.watch = nil
        self.entries[id]?.hold?.upgrade?.blocker = node
        self.effects.append(.watch(node: node, for: entry.attempt))
    }

    /// Handles the reply to the read of another holder's node.
    mutating func readUpgradeBlocker(_ reply: CallReply, watch: UInt?, for attempt: Attempt, at now: Instant) {
        let id = attempt.request.id
        switch reply.code {
        case .ok where self.entries[id]?.hold?.upgrade?.watch == nil: self.entries[id]?.hold?.upgrade?.watch = watch
        case .ok: self.unwatch(watch)
        case .noNode:
            self.unwatch(watch)
            self.listHolders(beside: id)
        default:
            self.unwatch(watch)
            self.entries[id]?.hold?.upgrade?.blocker = nil
            self.failHolderCheck(attempt, with: reply.code, at: now)
        }
    }

    /// Takes a new fencing token and makes a grant exclusive.
    mutating func upgrade(_ id: RequestID, asker: Asker<GrantResult<FencingToken>>) {
        guard let entry = self.entries[id], let hold = entry.hold else { return self.answer(.upgrade(asker, .lost)) }
        guard hold.mode != .exclusive else { return self.answer(.upgrade(asker, .success(hold.token))) }
        self.conversionAskers[id, default: ConversionAskers()].upgrade.append(asker)
        self.effects.append(.readLock(entry.attempt))
    }

    mutating func becomeExclusive(_ attempt: Attempt, token: FencingToken) {
        let id = attempt.request.id
        guard let entry = self.entries[id], entry.attempt === attempt, let hold = entry.hold else { return }
        // Two checks can both have found no other holder. The first one sets the token.
        if hold.mode != .exclusive, entry.node?.name.standing == .upgrade {
            self.unwatch(hold.upgrade?.watch)
            self.entries[id]?.hold?.upgrade = nil
            self.entries[id]?.hold?.mode = .exclusive
            self.entries[id]?.hold?.token = token
            self.deleteRegistration(of: id)
            if hold.upgrade != nil { self.effects.append(.signal(.granted(id))) }
        }
        let present = self.entries[id]?.hold?.token ?? token
        for asker in self.takeAskers(\.upgrade, of: id) { self.answer(.upgrade(asker, .success(present))) }
    }

    /// Records that the check for other holders failed; a later tick repeats it.
    mutating func failHolderCheck(_ attempt: Attempt, with code: ServerCode, at now: Instant) {
        let id = attempt.request.id
        self.entries[id]?.hold?.upgrade?.isChecking = false
        if !code.isTransient { self.pause(id, at: now) }
        for asker in self.takeAskers(\.holders, of: id) { self.answer(.holders(asker, .failed(code))) }
        for asker in self.takeAskers(\.upgrade, of: id) { self.answer(.upgrade(asker, .failed(code))) }
    }
}
