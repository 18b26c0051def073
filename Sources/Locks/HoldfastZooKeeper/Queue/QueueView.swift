// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// The queue of a lock, as far as the names of its nodes tell who holds the lock and who waits.
///
/// The type is a pure value without side effects. The children of the lock's node, ordered by sequence number, are the
/// queue. Requests from the front of the queue hold the lock until the first one whose mode is incompatible with those
/// before it. A list can be outdated, but it is never older than the node of the request that asked for it. It can
/// therefore contain deleted nodes, but never lacks a node ahead of that request.
///
/// A holder in update mode that asks for exclusive mode replaces its node by an *upgrade* node. Requests behind it that
/// were granted before still hold the lock, and the upgrade waits for them. These are the requests whose nodes are
/// older than the upgrade node. A reader whose node is older but that was not granted before it saw the upgrade node
/// moves to the end of the queue, because the upgrade waits for it (``upgrade(before:)``).
package struct QueueView: Sendable {
    /// The meaning of a request's position in the queue.
    package enum Verdict: Sendable, Equatable {
        case granted
        /// The request has to wait.
        ///
        /// - position: The number of waiting requests ahead of this one.
        /// - watch: The indices of nodes, one of which must be deleted before this request can be granted.
        case blocked(position: Int, watch: [Int])
    }

    /// The nodes that compete for the lock, in the order of the queue.
    package let contenders: [LockName]
    /// The name of a node with another layout, or `nil`.
    package let stranger: String?
    /// The layout of the nodes.
    package let layout: ZooKeeperConfiguration.Layout

    /// Creates a queue from a list of children in any order.
    package init(_ children: [String], layout: ZooKeeperConfiguration.Layout) {
        var contenders: [LockName] = []
        var stranger: String?
        for child in children {
            switch LockName.read(child, as: layout) {
            case .contender(let name): contenders.append(name)
            case .stranger: stranger = child
            case .junk: break
            }
        }
        // No list contains both nodes of a replacement, so all sequence numbers are different.
        if contenders.count > 1 { contenders.sort { $0.isBefore($1) } }
        self.contenders = contenders
        self.stranger = stranger
        self.layout = layout
    }

    /// Creates a queue for operators, which can have another layout than the expected one.
    ///
    /// If no node has the expected layout, the queue has the layout of its nodes.
    package init(of children: [String], expecting layout: ZooKeeperConfiguration.Layout) {
        self.init(children, layout: layout)
        guard self.contenders.isEmpty, self.stranger != nil else { return }
        let others = ZooKeeperConfiguration.Layout.allCases.lazy.filter { $0 != layout }.map {
            Self(children, layout: $0)
        }
        if let found = others.first(where: { !$0.contenders.isEmpty }) { self = found }
    }

    /// Returns the index of a node.
    package func index(of name: String) -> Int? { self.contenders.firstIndex { $0.text == name } }

    /// Returns the holders of the lock.
    ///
    /// - Parameter created: The IDs of the transactions that created the nodes, as far as they are known. Without them,
    ///   readers that hold the lock behind an upgrade node count as waiting.
    /// - Returns: The indices of the holders, which always include an upgrade node.
    package func holders(created: [String: Int64] = [:]) -> [Int] {
        var holders: [Int] = []
        var modes = ModeCount()
        var isBlocked = false
        var upgrade: Int64?
        for (index, contender) in self.contenders.enumerated() {
            switch contender.standing {
            case .held:
                holders.append(index)
                modes.add(contender.mode)
            case .upgrade:
                holders.append(index)
                upgrade = created[contender.text] ?? .min
                // While there are other holders, the upgrading request holds the lock in its old mode.
                modes.add(contender.mode)
            case .queued:
                guard !isBlocked, modes.admit(contender.mode) else {
                    isBlocked = true
                    continue
                }
                if let upgrade, created[contender.text] ?? .max > upgrade {
                    isBlocked = true
                    continue
                }
                holders.append(index)
                modes.add(contender.mode)
            }
        }
        return holders
    }

    /// Returns the meaning of a queued request's position.
    package func verdict(at index: Int) -> Verdict {
        var modes = ModeCount()
        var isBlocked = false
        var waiting = 0
        for contender in self.contenders[..<index] {
            switch contender.standing {
            case .held: modes.add(contender.mode)
            // An upgrade node blocks all requests behind it.
            case .upgrade: isBlocked = true
            case .queued:
                if !isBlocked, modes.admit(contender.mode) {
                    modes.add(contender.mode)
                } else {
                    isBlocked = true
                    waiting += 1
                }
            }
        }
        let mine = self.contenders[index].mode
        if !isBlocked, modes.admit(mine) { return .granted }
        return .blocked(position: waiting, watch: self.watches(at: index, mine))
    }

    /// The indices of all nodes that can belong to holders, which have to be read to name the holders.
    package var possibleHolders: [Int] {
        let holders = self.holders()
        guard let upgrade = holders.first(where: { self.contenders[$0].standing == .upgrade }) else { return holders }
        return Set(holders + self.olderCandidates(behind: upgrade)).sorted()
    }

    /// Returns the mode in which a holder holds the lock.
    package func mode(of index: Int, among holders: [Int]) -> LockMode {
        guard self.contenders[index].standing == .upgrade else { return self.contenders[index].mode }
        return holders.count == 1 ? .exclusive : self.contenders[index].mode
    }

    /// Returns whether a new request would be granted at once.
    package func admits(_ mode: LockMode) -> Bool {
        let last = self.contenders.last?.sequence ?? -1
        let newcomer = LockName(guid: "", mode: mode, standing: .queued, sequence: last &+ 1, layout: self.layout)
        return QueueView(self.contenders + [newcomer], as: self.layout).verdict(at: self.contenders.count) == .granted
    }

    private init(_ contenders: [LockName], as layout: ZooKeeperConfiguration.Layout) {
        self.contenders = contenders
        self.stranger = nil
        self.layout = layout
    }

    /// Returns the indices of nodes, one of which must be deleted before a request can be granted.
    ///
    /// The result is as small as possible, so that a release wakes as few requests as possible.
    private func watches(at index: Int, _ mine: LockMode) -> [Int] {
        let before = self.contenders[..<index].indices
        switch mine {
        case .exclusive: return Array(before.suffix(1))
        case .shared:
            let blocking = before.last { Self.stops(self.contenders[$0], readers: true) }
            if let blocking { return [blocking] }
            // Of several requests in update mode, all but one wait, and any of them can be withdrawn.
            return Array(before.filter { self.contenders[$0].mode == .update }.suffix(2))
        case .update:
            return before.last { Self.stops(self.contenders[$0], readers: false) }.map { [$0] }
                ?? Array(before.suffix(1))
        case .permit(of: let count):
            let other = before.last { !self.contenders[$0].mode.isPermit || self.contenders[$0].standing == .upgrade }
            if let other { return [other] }
            return Array(before.suffix(count))
        }
    }

    private static func stops(_ contender: LockName, readers: Bool) -> Bool {
        if contender.standing == .upgrade { return true }
        return switch contender.mode {
        case .exclusive, .permit: true
        case .update: !readers
        case .shared: false
        }
    }

    /// Returns the other holders if a node is an upgrade node.
    ///
    /// These are all requests ahead of it, all requests whose names say that they hold the lock, and older compatible
    /// requests behind it.
    ///
    /// - Parameters:
    ///   - index: The index of the upgrade node, or of a node that is about to become one.
    ///   - created: The IDs of the transactions that created the nodes. A node behind the upgrade node whose ID is
    ///     unknown counts as older.
    /// - Returns: The indices of the other holders.
    package func others(besides index: Int, created: [String: Int64]) -> [Int] {
        let own = created[self.contenders[index].text] ?? .max
        let behind = self.olderCandidates(behind: index).filter { created[self.contenders[$0].text] ?? .min < own }
        let held = self.contenders.indices.filter { $0 > index && self.contenders[$0].standing != .queued }
        return Array(0..<index) + (behind + held).sorted()
    }

    /// Returns the queued nodes behind an upgrade node that may have been granted before it was created.
    package func olderCandidates(behind index: Int) -> [Int] {
        var result: [Int] = []
        // All requests ahead of the upgrade node hold the lock too.
        var modes = ModeCount(self.contenders[...index].map(\.mode))
        for other in self.contenders.indices.dropFirst(index + 1) {
            let contender = self.contenders[other]
            guard contender.standing == .queued else { continue }
            guard modes.admit(contender.mode) else { break }
            modes.add(contender.mode)
            result.append(other)
        }
        return result
    }

    /// Returns the upgrade node that blocks a queued request with a compatible mode, or `nil`.
    ///
    /// The request is compatible with the old mode of that node's holder, but has to wait because of the upgrade.
    package func upgrade(before index: Int) -> Int? {
        let mine = self.contenders[index].mode
        return self.contenders[..<index].lastIndex { $0.standing == .upgrade && mine.isCompatible(with: [$0.mode]) }
    }

    /// Returns the number of waiting requests ahead of an index, for known holders.
    package func position(of index: Int, holders: [Int]) -> Int {
        let holders = Set(holders)
        return self.contenders[..<index].indices.count { !holders.contains($0) }
    }
}
