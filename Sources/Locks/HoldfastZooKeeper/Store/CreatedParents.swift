// SPDX-License-Identifier: Apache-2.0

/// The container nodes that a store has created lately, so that it can delete those that are empty again.
///
/// The servers delete at most 10,000 empty containers a minute by default, which is less than one process can create.
/// Each new container therefore takes along up to two old ones. The last ones are left to the servers.
package struct CreatedParents: Sendable {
    /// The age at which a container is deleted, unless it has children.
    private static let age: Duration = .seconds(10)

    private var nodes: ArraySlice<(path: String, due: ContinuousClock.Instant)> = []

    /// Creates an empty list.
    package init() {}

    /// Adds a new container, and returns the old ones to delete now.
    package mutating func add(_ path: String, at now: ContinuousClock.Instant) -> [String] {
        let due = self.nodes.prefix(2).prefix { $0.due <= now }.map(\.path)
        self.nodes.removeFirst(due.count)
        self.nodes.append((path, now.advanced(by: Self.age)))
        return due
    }
}
