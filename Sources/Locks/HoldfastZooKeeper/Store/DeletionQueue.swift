// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// Deletes nodes that are no longer needed, and repeats failed deletes.
///
/// A remaining node would block all later requests, including those of its own session. If the reply to a delete is
/// lost, the delete is sent again after the reconnect. If it is unknown whether a node was created, the queue searches
/// for its GUID. The deletes outlast their session, because servers that return after an outage keep its nodes for
/// another session timeout.
final class DeletionQueue: Sendable {
    private enum Item: Hashable {
        case node(path: String)
        case search(parent: String, guid: String)

        /// The parent of the node, or `nil` for a search.
        var parent: String? {
            guard case .node(let path) = self, let slash = path.lastIndex(of: "/") else { return nil }
            return String(path[..<slash])
        }
    }

    /// The nodes below one parent that this client has no permission to delete.
    private struct Denial {
        var items: Set<Item> = []
        /// When to try to delete one of them again.
        var next: ContinuousClock.Instant
    }

    private struct State {
        /// The items to try again.
        var left: Set<Item> = []
        var underWay: Set<Item> = []
        /// The nodes without permission to delete, by parent.
        var denied: [String: Denial] = [:]
        /// The parents for which the missing permission was logged.
        var logged: Set<String> = []
    }

    /// The pause before another attempt to delete a node without permission.
    private static let denialPause: Duration = .seconds(5)
    /// The maximum number of entries in ``State/logged``.
    private static let maximumLogged = 1024

    private let state = Mutex(State())
    /// Whether there are any nodes without permission to delete; it avoids the mutex in the usual case.
    private let hasDenied = Atomic<Bool>(false)
    private let timeout: Duration
    private let layout: ZooKeeperConfiguration.Layout

    init(timeout: Duration, layout: ZooKeeperConfiguration.Layout) {
        self.timeout = timeout
        self.layout = layout
    }

    // MARK: - Deleting

    /// Deletes a node.
    ///
    /// - Parameters:
    ///   - path: The path of the node.
    ///   - connection: The connection, or `nil` if there is none.
    ///   - onReply: The function that receives the first result. If it is an error, the queue tries again anyway.
    func delete(
        _ path: String,
        over connection: Session.Connection?,
        onReply: (@Sendable (ServerCode) -> Void)? = nil
    ) {
        let item = Item.node(path: path)
        guard self.begin(item, over: connection), let connection else {
            onReply?(.notConnected)
            return
        }
        connection.handle.send(.delete(path: path), by: .now.advanced(by: self.timeout)) { [self] reply in
            self.end(item, with: reply.code)
            onReply?(reply.code)
        }
    }

    /// Searches for the node of an attempt, and deletes it if it exists.
    func search(parent: String, guid: String, over connection: Session.Connection?) {
        let item = Item.search(parent: parent, guid: guid)
        guard self.begin(item, over: connection), let connection else { return }
        // Without synchronization, the list would miss a create that is proposed but not committed yet.
        let call = ServerCall.current(.children(of: parent))
        connection.handle.send(call, by: .now.advanced(by: self.timeout)) { [self] list in
            let names = QueueView(list.children, layout: self.layout).contenders.filter { $0.guid == guid }
            for name in names {
                self.delete(LockPath.child(name.text, of: parent), over: connection)
            }
            self.end(item, with: list.code)
        }
    }

    /// Records that the deletion of an item starts.
    ///
    /// - Returns: Whether to send a request.
    private func begin(_ item: Item, over connection: Session.Connection?) -> Bool {
        self.state.withLock { state in
            guard connection != nil else {
                state.left.insert(item)
                return false
            }
            if state.underWay.insert(item).inserted { return true }
            // The node can be created after the pending search, so another search is necessary.
            if case .search = item { state.left.insert(item) }
            return false
        }
    }

    private func end(_ item: Item, with code: ServerCode) {
        let denied = self.state.withLock { state -> String? in
            state.underWay.remove(item)
            switch code {
            case .ok, .noNode: self.permit(item, in: &state)
            case .noPermission: return self.deny(item, in: &state)
            default: state.left.insert(item)
            }
            return nil
        }
        guard let denied else { return }
        ClientLog.shared.log(
            "this user can create nodes below \(denied) but not delete them: locks there stay until the session "
                + "ends, and new ones are refused; permit this user to delete nodes",
            level: .error
        )
    }

    // MARK: - Trying again

    /// Tries again to delete the remaining nodes.
    func retry(over connection: Session.Connection) {
        let items = self.state.withLock { state -> Set<Item> in
            guard !state.left.isEmpty || !state.denied.isEmpty else { return [] }
            var items = exchange(&state.left, with: [])
            let now = ContinuousClock.now
            for (parent, denial) in state.denied where denial.next <= now {
                state.denied[parent]?.next = now.advanced(by: Self.denialPause)
                // One node is enough to find out whether the permission has changed.
                if let item = denial.items.first { items.insert(item) }
            }
            return items
        }
        for item in items {
            switch item {
            case .node(let path): self.delete(path, over: connection)
            case .search(let parent, let guid): self.search(parent: parent, guid: guid, over: connection)
            }
        }
    }

    /// Leaves the nodes without permission to the servers, after their session has ended.
    func forgetDenials() {
        self.state.withLock { state in
            state.denied = [:]
            self.hasDenied.store(false, ordering: .relaxed)
        }
    }

    /// Continues without the store until all nodes are deleted.
    func finish(on session: Session) {
        guard !self.isEmpty else { return }
        // The session keeps the listener alive, and the listener keeps this object alive.
        session.listen { [weak session] event in
            switch event {
            case .connected(let connection): self.retry(over: connection)
            case .ended: self.forgetDenials()
            case .tick: if let connection = session?.connection { self.retry(over: connection) }
            case .doubted, .abandoned, .refused: break
            }
            return !self.isEmpty
        }
    }

    /// Whether all nodes are deleted, except for those without permission.
    var isEmpty: Bool { self.state.withLock { $0.left.isEmpty && $0.underWay.isEmpty } }

    /// Waits until all nodes are deleted, or until the limit.
    @concurrent
    func drain(by limit: ContinuousClock.Instant) async {
        while !self.isEmpty, ContinuousClock.now < limit {
            // The pause ignores cancellation, because a service calls this function after it was cancelled.
            await withCheckedContinuation { (continuation: CheckedContinuation<Void, Never>) in
                Pause.shared.call(after: .milliseconds(2)) { continuation.resume() }
            }
        }
    }

    // MARK: - Without permission

    /// Returns whether this store has created nodes below a parent that it has no permission to delete.
    func isDenied(below parent: String) -> Bool {
        self.hasDenied.load(ordering: .relaxed) && self.state.withLock { $0.denied[parent] != nil }
    }

    /// The parents below which this store has no permission to delete its nodes.
    var denied: [String] { self.state.withLock { $0.denied.keys.sorted() } }

    /// Records that a node was deleted, and tries its siblings again if the permission was missing before.
    private func permit(_ item: Item, in state: inout State) {
        guard !state.denied.isEmpty, let parent = item.parent, let denial = state.denied.removeValue(forKey: parent)
        else { return }
        state.left.formUnion(denial.items.subtracting([item]))
        self.hasDenied.store(!state.denied.isEmpty, ordering: .relaxed)
    }

    /// Records that the permission to delete a node is missing.
    ///
    /// - Returns: The parent of the node if this has to be logged, or `nil`.
    private func deny(_ item: Item, in state: inout State) -> String? {
        guard let parent = item.parent else { return nil }
        let next = ContinuousClock.now.advanced(by: Self.denialPause)
        state.denied[parent, default: Denial(next: next)].items.insert(item)
        self.hasDenied.store(true, ordering: .relaxed)
        if state.logged.count >= Self.maximumLogged { state.logged = [] }
        return state.logged.insert(parent).inserted ? parent : nil
    }
}
