// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTestSupport
import ZooKeeperTestSupport

@testable import HoldfastZooKeeper

/// The queue of one lock in a virtual ZooKeeper, and the machines of some stores, each with a session of its own.
///
/// Each session is first in, first out, as ZooKeeper's are; which one goes on next is up to the test.
struct VirtualQueue {
    /// A node of the queue.
    struct Node {
        let name: String
        let created: Int64
        var data: [UInt8] = []
    }

    private struct Watch {
        let store: Int
        let number: UInt
        let node: String
        let attempt: Attempt
    }

    static let parent = "/locks/q"

    var machines: [QueueMachine]
    var now = ContinuousClock.now
    private(set) var nodes: [Node] = []
    /// What the machines have told their stores.
    private(set) var signals: [[StoreSignal]]
    private(set) var answers: [Int: QueueMachine.Answer] = [:]
    /// How many calls the servers have got, by their kind.
    private(set) var calls: [String: Int] = [:]
    private var requests: [[QueueMachine.Effect]]
    private var events: [[QueueMachine.Event]]
    private var watches: [Watch] = []
    private var transaction: Int64 = 100
    private var sequence: Int32 = 0
    private var lastWatch: UInt = 0
    private var lastAsker = 0

    init(stores: Int = 1) {
        self.machines = (0..<stores).map { QueueMachine(layout: .curator, origin: UInt64($0 + 1) << 32) }
        self.signals = Array(repeating: [], count: stores)
        self.requests = Array(repeating: [], count: stores)
        self.events = Array(repeating: [], count: stores)
    }

    /// Whether all has been sent and answered.
    var isQuiet: Bool { self.requests.allSatisfy(\.isEmpty) && self.events.allSatisfy(\.isEmpty) }

    /// The names of the nodes in their order.
    var queue: [String] { self.nodes.map(\.name) }

    // MARK: - What stores do

    /// Has a machine take an event, and sends what it asks for.
    mutating func handle(_ event: QueueMachine.Event, in store: Int = 0) {
        for effect in self.machines[store].handle(event, at: self.now) {
            switch effect {
            case .answer(let answer): self.answers[answer.asker] = answer
            case .signal(let signal): self.signals[store].append(signal)
            case .unwatch(let number): self.watches.removeAll { $0.number == number }
            default: self.requests[store].append(effect)
            }
        }
    }

    /// Sends a request.
    ///
    /// - Returns: The number of the asker.
    @discardableResult
    mutating func acquire(_ request: LockRequest, in store: Int = 0) -> Int {
        self.ask(in: store) { .request(request, parent: Self.parent, epoch: 0, asker: $0) }
    }

    mutating func release(_ request: LockRequest, in store: Int = 0) {
        self.ask(in: store) { .release(request.id, isConfirmed: false, asker: $0) }
    }

    /// Asks a machine something.
    ///
    /// - Returns: The number of the asker.
    @discardableResult
    mutating func ask<Result>(in store: Int, _ event: (QueueMachine.Asker<Result>) -> QueueMachine.Event) -> Int {
        self.lastAsker += 1
        let asker = self.lastAsker
        self.handle(event(QueueMachine.Asker(number: asker)), in: store)
        return asker
    }

    // MARK: - What servers do

    /// Lets the server handle the next call of a session, or the store its next event.
    ///
    /// - Returns: Whether there was one.
    @discardableResult
    mutating func step(_ store: Int = 0, isServer: Bool) -> Bool {
        if isServer {
            guard !self.requests[store].isEmpty else { return false }
            self.serve(self.requests[store].removeFirst(), of: store)
        } else {
            guard !self.events[store].isEmpty else { return false }
            self.handle(self.events[store].removeFirst(), in: store)
        }
        return true
    }

    /// Goes on until nothing is left to do.
    mutating func run() {
        while !self.isQuiet {
            for store in self.machines.indices {
                self.step(store, isServer: true)
                self.step(store, isServer: false)
            }
        }
    }

    private mutating func serve(_ effect: QueueMachine.Effect, of store: Int) {
        switch effect {
        case .create(let attempt):
            self.count("create")
            let prefix = LockName.prefix(guid: attempt.guid, mode: attempt.request.mode, layout: .curator)
            let name = self.add(prefix)
            let stat = self.stat(created: self.transaction)
            let reply = CallReply(code: .ok, path: "\(Self.parent)/\(name)", stat: stat)
            self.events[store].append(.created(attempt, node: reply, list: self.list))
        case .list(_, let attempts):
            self.count("list")
            self.events[store].append(.listed(attempts, self.list))
        case .watch(let name, let attempt):
            self.count("watch")
            self.lastWatch += 1
            let reply = self.read(name)
            if reply.code == .ok {
                self.watches.append(Watch(store: store, number: self.lastWatch, node: name, attempt: attempt))
            }
            self.events[store].append(.read(attempt, node: name, watch: self.lastWatch, reply))
        case .delete(let path, let asker):
            self.count("delete")
            let isThere = self.delete(String(path.dropFirst(Self.parent.count + 1)))
            if let asker { self.answers[asker.number] = .removal(asker, .deleted(isThere ? .ok : .noNode)) }
        case .search(let attempt): for name in self.queue where name.contains(attempt.guid) { self.delete(name) }
        case .readLock(let attempt):
            self.events[store].append(.lockRead(attempt, CallReply(code: .ok, stat: self.stat(created: 1))))
        case .writeLock(let attempt, _, _):
            self.count("token")
            self.transaction += 1
            self.modified = self.transaction
            self.events[store].append(.lockWritten(attempt, self.list))
        case .write(let data, let node, _, _): self.write(data.bytes(with: OwnerCache()), to: node)
        case .listHolders(let attempt): self.events[store].append(.holdersListed(attempt, self.list))
        case .readHolders(let names, let view, let attempt):
            self.events[store].append(.holdersRead(names, view, attempt, names.map(self.read)))
        case .settle(let attempt, let successor):
            self.events[store].append(.settled(attempt, successor: successor, self.read(successor.text)))
        case .answer, .signal, .unwatch: break
        }
    }

    private func read(_ name: String) -> CallReply {
        guard let node = self.nodes.first(where: { $0.name == name }) else { return CallReply(code: .noNode) }
        return CallReply(code: .ok, stat: self.stat(created: node.created), data: node.data)
    }

    /// Puts another node in the place of a grant's, as a change of its mode does.
    ///
    /// - Returns: Whether the lock is still held.
    mutating func replaceNode(of request: LockRequest, in store: Int, standing: LockName.Standing) -> Bool {
        guard let entry = self.machines[store][request.id], let old = entry.node?.name, let hold = entry.hold else {
            return false
        }
        let guid = self.machines[store].nextGUID(for: request.id)
        let name = LockName(
            guid: guid,
            mode: hold.mode,
            standing: standing,
            sequence: old.sequence,
            layout: .curator
        )
        self.handle(.conversion(entry.attempt, .replacing(by: name)), in: store)
        self.rename(old.text, to: name.text)
        self.handle(.conversion(entry.attempt, .replaced(by: name, self.read(name.text))), in: store)
        return true
    }

    /// The transaction of the last token that was taken without a node.
    var modified: Int64 = 1

    private var list: CallReply {
        var stat = self.stat(created: 1)
        stat.modified = self.modified
        return CallReply(code: .ok, stat: stat, children: self.queue.shuffled())
    }

    private func stat(created: Int64) -> NodeStat {
        NodeStat(created: created, modified: created, createdAt: 0, session: 1, version: 0, children: 0)
    }

    private mutating func count(_ kind: String) { self.calls[kind, default: 0] += 1 }

    /// Adds a node with the next number.
    @discardableResult
    mutating func add(_ prefix: String) -> String {
        let digits = String(self.sequence)
        let name = prefix + String(repeating: "0", count: 10 - digits.count) + digits
        self.sequence += 1
        self.transaction += 1
        self.nodes.append(Node(name: name, created: self.transaction))
        return name
    }

    /// Puts a node in the place of another, without telling the store that asked for it.
    mutating func rename(_ old: String, to new: String) {
        guard let index = self.nodes.firstIndex(where: { $0.name == old }) else { return }
        self.transaction += 1
        self.nodes[index] = Node(name: new, created: self.transaction)
        self.fire(old, isDeleted: true)
    }

    /// Writes to a node, and tells those who watch it.
    mutating func write(_ data: [UInt8], to name: String) {
        guard let index = self.nodes.firstIndex(where: { $0.name == name }) else { return }
        self.nodes[index].data = data
        self.fire(name, isDeleted: false)
    }

    /// Deletes a node, and tells those who watch it.
    @discardableResult
    mutating func delete(_ name: String) -> Bool {
        guard let index = self.nodes.firstIndex(where: { $0.name == name }) else { return false }
        self.nodes.remove(at: index)
        self.fire(name, isDeleted: true)
        return true
    }

    private mutating func fire(_ name: String, isDeleted: Bool) {
        for watch in self.watches where watch.node == name {
            self.events[watch.store].append(.changed(watch.attempt, node: name, isDeleted: isDeleted))
        }
        self.watches.removeAll { $0.node == name }
    }
}

extension QueueMachine.Answer {
    /// The number of the caller that the answer is for.
    fileprivate var asker: Int {
        switch self {
        case .acquire(let asker, _): asker.number
        case .isGranted(let asker, _): asker.number
        case .removal(let asker, _): asker.number
        case .holders(let asker, _): asker.number
        case .upgrade(let asker, _): asker.number
        case .settle(let asker, _): asker.number
        }
    }
}
