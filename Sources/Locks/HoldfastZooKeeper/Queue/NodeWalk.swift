// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The state of a walk through a tree of nodes, as a pure value without side effects.
///
/// The walk finds locks in a fixed order: a node comes before its descendants, and siblings are ordered by name. Many
/// nodes can be listed at once, because locks that were found early wait until all nodes before them are listed.
struct NodeWalk {
    /// A node that is not listed yet.
    struct Node {
        let path: String
        /// The names that lead from this node to the last lock of the previous page.
        ///
        /// `nil` if the node comes after that lock.
        fileprivate let cursor: ArraySlice<String>?
    }

    /// A node with a queue, which is the node of a lock.
    struct Lock {
        let path: String
        let resource: Resource
        let view: QueueView
    }

    /// The contents of a listed node.
    struct Contents {
        var children: [String] = []
        /// The lock to which the node belongs, if it has a queue.
        var lock: Lock?
    }

    private enum Item {
        case unlisted(Node)
        case found(Lock)
    }

    /// The maximum number of nodes to list at once.
    private static let width = 256

    private let root: String
    private let layout: ZooKeeperConfiguration.Layout
    /// The rest of the walk, in reverse order.
    private var items: [Item]

    /// Starts a walk.
    ///
    /// - Parameters:
    ///   - root: The path at which to start, or an empty string for the top level.
    ///   - layout: The names of the nodes in a queue, which are not listed.
    ///   - cursor: The path of the last lock of the previous page, or `nil` for the first page.
    init(root: String, layout: ZooKeeperConfiguration.Layout, after cursor: String?) {
        self.root = root
        self.layout = layout
        let below = cursor.map { LockPath.parts(of: $0).map(String.init).dropFirst(LockPath.parts(of: root).count) }
        self.items = [.unlisted(Node(path: root.isEmpty ? "/" : root, cursor: below))]
    }

    /// Returns the nodes to list now, or `nil` if the walk is complete.
    func next() -> [Node]? {
        let unlisted = self.items.reversed().lazy.compactMap { if case .unlisted(let node) = $0 { node } else { nil } }
        let next = Array(unlisted.prefix(Self.width))
        return next.isEmpty ? nil : next
    }

    /// Replaces the nodes that ``next()`` returned by their contents, which are in the same order.
    mutating func add(_ contents: [Contents]) {
        var listed: [Item] = []
        var contents = contents[...]
        while !contents.isEmpty, let item = self.items.popLast() {
            guard case .unlisted(let node) = item, let content = contents.popFirst() else {
                listed.append(item)
                continue
            }
            if node.cursor == nil, let lock = content.lock { listed.append(.found(lock)) }
            listed += self.nodes(of: content.children, in: node).map { .unlisted($0) }
        }
        self.items += listed.reversed()
    }

    /// Removes and returns the locks that no unlisted node can precede, in order.
    mutating func takeFound() -> [Lock] {
        var locks: [Lock] = []
        while case .found(let lock)? = self.items.last {
            locks.append(lock)
            self.items.removeLast()
        }
        return locks
    }

    /// Returns the children that can have locks after the cursor, in order.
    private func nodes(of children: [String], in node: Node) -> [Node] {
        let base = node.path == "/" ? "" : node.path
        let names = children.filter { child in
            if base == self.root, LockPath.isOwnNode(child) || (base.isEmpty && child == "zookeeper") { return false }
            return LockName.read(child, as: self.layout) == .junk
        }
        let cursor = node.cursor?.first
        return names.sorted { Self.isName($0, before: $1) }.compactMap { name in
            let path = LockPath.child(name, of: base)
            guard let cursor, !Self.isName(cursor, before: name) else { return Node(path: path, cursor: nil) }
            return Self.isName(name, before: cursor) ? nil : Node(path: path, cursor: node.cursor?.dropFirst())
        }
    }

    /// Orders names, and by their bytes those that Unicode considers equal.
    private static func isName(_ name: String, before other: String) -> Bool {
        name == other ? name.utf8.lexicographicallyPrecedes(other.utf8) : name < other
    }
}
