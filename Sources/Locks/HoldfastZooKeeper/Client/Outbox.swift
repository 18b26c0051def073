// SPDX-License-Identifier: Apache-2.0

/// The queue of changes, which decides which of them are sent together in one transaction.
///
/// The type is a pure value without side effects. A request costs a server about as much as a transaction of many
/// changes. While several requests are pending, changes are therefore queued until a reply arrives, and then sent
/// together. Under low load, each change is sent at once.
///
/// Deletes are sent before new nodes, so that a released lock does not look taken, and in separate transactions,
/// because one missing parent makes a whole transaction of new nodes fail and be sent again later.
struct Outbox: Sendable {
    /// A requested change.
    struct Change: Sendable {
        enum Kind: Sendable {
            case delete
            /// Creates an ephemeral sequential node and then lists its siblings.
            ///
            /// The list is a call with its own number.
            case create(data: [UInt8], parent: String, list: UInt)
        }

        /// The number of the call in the callback table.
        let number: UInt
        let path: String
        let kind: Kind

        /// The parent of the new node, or `nil` for a delete.
        var parent: String? { if case .create(_, let parent, _) = self.kind { parent } else { nil } }
        /// The number of the call that lists the children of the parent.
        var list: UInt? { if case .create(_, _, let list) = self.kind { list } else { nil } }

        /// The numbers of all calls that the change completes.
        var calls: [UInt] { self.list.map { [self.number, $0] } ?? [self.number] }

        /// The approximate size in bytes.
        fileprivate var size: Int {
            if case .create(let data, _, _) = self.kind {
                self.path.utf8.count + data.count
            } else {
                self.path.utf8.count
            }
        }
    }

    /// The changes of the next request.
    enum Submission: Sendable {
        case alone(Change)
        case together([Change])
    }

    /// The number of pending requests from which changes are queued; it is enough to keep a server busy.
    static let width = 4
    /// The maximum number of changes in one transaction, so that it does not block a server for long.
    static let maximumTogether = 64
    /// The maximum size of a transaction in bytes; servers refuse 1 MiB.
    private static let maximumBytes = 256 * 1024
    /// The minimum number of new nodes in a transaction, which needs three more changes to find out its ID.
    private static let minimumNodes = 3
    /// The maximum number of parents to remember.
    private static let maximumParents = 10_000

    private var deletes: ArraySlice<Change> = []
    private var creates: ArraySlice<Change> = []
    /// Whether deletes were just sent, so that the new nodes that were queued after them can follow.
    private var hasOpened = false
    private var unanswered = 0
    /// Parents that are known to exist; a missing one would make a whole transaction fail.
    private var parents: Set<String> = []

    /// Returns whether a change can be sent at once, and then counts it as pending.
    mutating func admits() -> Bool {
        guard self.unanswered < Self.width, self.deletes.isEmpty, self.creates.isEmpty else { return false }
        self.unanswered += 1
        return true
    }

    /// Returns whether to create a parent ahead of a new node below it.
    ///
    /// A busy session does not, because the call would count against its limit and cut a transaction short.
    func shouldCreate(parent: String) -> Bool { self.unanswered < Self.width && !self.parents.contains(parent) }

    /// Adds a change to the queue.
    mutating func add(_ change: Change) {
        if change.parent == nil { self.deletes.append(change) } else { self.creates.append(change) }
    }

    /// Removes and returns the changes to send now.
    ///
    /// - Parameter isUrgent: Whether another call is about to be sent that must come after all queued changes.
    /// - Returns: The changes, or `nil` if the queue is empty or can wait for a reply.
    mutating func next(isUrgent: Bool) -> Submission? {
        let isOpen = isUrgent || self.unanswered < Self.width
        if isOpen, !self.deletes.isEmpty {
            self.unanswered += 1
            self.hasOpened = true
            return Self.next(min(self.deletes.count, Self.maximumTogether), of: &self.deletes)
        }
        defer { self.hasOpened = false }
        guard isOpen || self.hasOpened else { return nil }
        guard !self.creates.isEmpty else { return nil }
        self.unanswered += 1
        let count = self.fitting
        return Self.next(count < Self.minimumNodes ? 1 : count, of: &self.creates)
    }

    private static func next(_ count: Int, of queue: inout ArraySlice<Change>) -> Submission? {
        guard count > 1 else { return queue.popFirst().map { .alone($0) } }
        defer { queue.removeFirst(count) }
        return .together(Array(queue.prefix(count)))
    }

    /// The number of new nodes at the front of the queue that fit into one transaction.
    ///
    /// The ID of a transaction is the fencing token of its nodes, so it can contain only one node of each lock.
    private var fitting: Int {
        var bytes = 0
        var made: Set<String> = []
        for change in self.creates.prefix(Self.maximumTogether) {
            bytes += change.size
            guard bytes <= Self.maximumBytes, let parent = change.parent, self.parents.contains(parent),
                made.insert(parent).inserted
            else { break }
        }
        return made.count
    }

    /// Records that a request was answered or was not sent.
    ///
    /// - Parameter parent: A node that is now known to exist.
    mutating func completed(_ parent: String? = nil) {
        self.unanswered -= 1
        guard let parent else { return }
        if self.parents.count >= Self.maximumParents { self.parents.removeAll(keepingCapacity: true) }
        self.parents.insert(parent)
    }

    /// Records that a transaction was refused, and that its changes are sent one by one.
    mutating func split(_ changes: [Change]) {
        self.unanswered += changes.count - 1
        for change in changes { if let parent = change.parent { self.parents.remove(parent) } }
    }
}
