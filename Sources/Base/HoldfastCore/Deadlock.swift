// SPDX-License-Identifier: Apache-2.0

/// Requests that wait for each other in a cycle.
public struct Deadlock: Sendable, Hashable {
    /// The cycle, starting with the request that gives up and leading back to it.
    ///
    /// Never empty.
    public let cycle: [WaitForGraph.Edge]

    init?(cycle: [WaitForGraph.Edge]) {
        if cycle.isEmpty { return nil }
        self.cycle = cycle
    }

    /// The request that gives up.
    ///
    /// Only requests that hold a grant that another request of the deadlock waits for are considered. The one with the
    /// lowest priority is chosen, and among equal priorities the youngest one.
    public var victim: WaitForGraph.Node { self.cycle[0].from }

    /// Returns whether a second reading shows the same deadlock: the same requests wait for the same grants.
    ///
    /// - Parameter other: The result of the second reading.
    /// - Returns: Whether the deadlock is confirmed.
    public func isConfirmed(by other: Deadlock?) -> Bool {
        guard let other, other.cycle.count == self.cycle.count else { return false }
        return zip(self.cycle, other.cycle).allSatisfy { left, right in
            Self.ends(left.from) == Self.ends(right.from) && left.grant?.reference == right.grant?.reference
        }
    }

    private static func ends(_ node: WaitForGraph.Node) -> [String] { [node.resource.name, node.waiter.reference] }
}

extension Deadlock: CustomStringConvertible {
    /// The cycle in one line: who waits for which resource, and who holds it.
    public var description: String { self.text(naming: \.description) }

    /// The same with other names for the resources.
    package func text(naming name: (Resource) -> String) -> String {
        self.cycle.map { edge in
            let waiter = edge.from.waiter.owner?.description ?? "an unknown owner"
            let blocker = (edge.grant?.owner ?? edge.to.waiter.owner)?.description ?? "an unknown owner"
            let relation = edge.grant == nil ? "behind" : "held by"
            return "\(waiter) waits for \(name(edge.from.resource)) \(relation) \(blocker)"
        }.joined(separator: ", ")
    }
}
