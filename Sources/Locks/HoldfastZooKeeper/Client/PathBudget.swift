// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// The bytes that the paths of a session's ephemeral nodes may have together.
///
/// When a session ends, the servers log all its paths in one transaction. They cannot read one of more than twice
/// `jute.maxbuffer`, by default 2,097,150 bytes, and then no longer start (ZOOKEEPER-4306).
final class PathBudget: Sendable {
    /// Bytes of the budget, which are given back when this object is destroyed.
    final class Share: Sendable {
        private let bytes: Int
        private let budget: PathBudget

        fileprivate init(_ bytes: Int, of budget: PathBudget) {
            self.bytes = bytes
            self.budget = budget
        }

        deinit { self.budget.used.subtract(self.bytes, ordering: .relaxed) }
    }

    static let limit = 2_000_000
    /// What a node adds to the path of its parent at most: a slash, its name, and the length in the log.
    private static let bytesPerNode = 80

    private let used = Atomic(0)

    /// Takes the bytes for one node below each of some paths; `nil` if too few are left.
    func take(below parents: [String]) -> Share? {
        let bytes = parents.reduce(0) { $0 + $1.utf8.count + Self.bytesPerNode }
        let used = self.used.add(bytes, ordering: .relaxed).newValue
        let share = Share(bytes, of: self)
        return used <= Self.limit ? share : nil
    }
}
