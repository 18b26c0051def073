// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTesting
import Testing

@testable import HoldfastZooKeeper

@Suite("A walk through the nodes of ZooKeeper")
struct NodeWalkTests {
    /// Nodes by path, in memory.
    private struct Tree {
        private(set) var children: [String: Set<String>] = [:]
        private(set) var locks: Set<String> = []

        /// Adds the node of a lock and its parents.
        mutating func add(lock path: String) {
            self.locks.insert(path)
            var parent = path
            while let slash = parent.utf8.lastIndex(of: UInt8(ascii: "/")) {
                let name = String(parent[parent.utf8.index(after: slash)...])
                parent = String(parent[..<slash])
                self.children[parent, default: []].insert(name)
            }
        }

        /// Returns the paths of the locks that a walk finds, until it has found a number of them.
        func walk(root: String = "/app", after cursor: String? = nil, count: Int = .max) -> [String] {
            var walk = NodeWalk(root: root, layout: .curator, after: cursor)
            var found: [String] = []
            while found.count < count, let places = walk.next() {
                walk.add(places.map { self.contents(of: $0.path) })
                found += walk.takeFound().map(\.path)
            }
            return Array(found.prefix(count))
        }

        private func contents(of path: String) -> NodeWalk.Contents {
            let children = Array(self.children[path == "/" ? "" : path] ?? []).shuffled()
            return NodeWalk.Contents(children: children, lock: self.locks.contains(path) ? Self.lock(at: path) : nil)
        }

        static func lock(at path: String) -> NodeWalk.Lock {
            NodeWalk.Lock(path: path, resource: Resource(escaping: path), view: QueueView([], layout: .curator))
        }
    }

    @Test("A node comes before its descendants, and siblings are ordered by name")
    func order() {
        var tree = Tree()
        let paths = ["/app/a", "/app/a/b", "/app/a/b/c", "/app/a/d", "/app/a-b", "/app/b/a", "/app/c"]
        for path in paths.reversed() { tree.add(lock: path) }
        #expect(tree.walk() == paths)
        #expect(tree.walk(root: "") == paths)
    }

    @Test("Each page continues after the last lock of the one before", arguments: 0..<20 as Range<UInt64>)
    func pages(seed: UInt64) {
        var generator = SeededGenerator(seed: seed)
        var tree = Tree()
        let names = ["a", "ab", "a-b", "b", "B", "0", "é"]
        for _ in 0..<400 {
            let depth = Int.random(in: 1...4, using: &generator)
            let parts = (0..<depth).map { _ in names.randomElement(using: &generator) ?? "a" }
            tree.add(lock: "/app/" + parts.joined(separator: "/"))
        }
        let all = tree.walk()
        #expect(all.count == tree.locks.count && Set(all) == tree.locks)
        var found: [String] = []
        while found.count < all.count {
            let page = tree.walk(after: found.last, count: Int.random(in: 1...50, using: &generator))
            guard !page.isEmpty else { break }
            found += page
        }
        #expect(found == all)
    }

    @Test("Names that are equal to Unicode and different to ZooKeeper are two nodes")
    func equalNames() {
        let names = ["caf\u{E9}", "cafe\u{301}"]
        let walk = { (cursor: String?) -> [String] in
            var walk = NodeWalk(root: "/app", layout: .curator, after: cursor)
            walk.add([NodeWalk.Contents(children: names)])
            let places = walk.next() ?? []
            walk.add(places.map { NodeWalk.Contents(lock: Tree.lock(at: $0.path)) })
            return walk.takeFound().map(\.path)
        }
        let all = walk(nil)
        #expect(all.count == 2)
        #expect(walk(all[0]).map { Array($0.utf8) } == [Array(all[1].utf8)])
        #expect(walk(all[1]).isEmpty)
    }
}
