// SPDX-License-Identifier: Apache-2.0

/// What happens to a grant while two transactions check it.
package struct FenceScenario: Sendable, CustomStringConvertible {
    enum Command: Equatable {
        /// The holder, whose token the transactions check, takes the lock in a mode.
        case hold(String)
        case renew, expire, release, force, upgrade
        /// A sweep that finds the lease long over.
        case sweep
        /// The successor takes the lock in the mode `update`, beside the holder.
        case join
        /// The successor asks for the exclusive lock and waits for it, by an upgrade if it has joined.
        case ask
    }

    package static let all: [FenceScenario] = [
        .init("renewal, release", steps: [.renew, .release], paused: 1),
        .init("paused renewal, release", steps: [.renew, .release], paused: 0),
        .init("expiry", steps: [.expire, .ask], paused: 1),
        .init("sweep", steps: [.sweep], paused: 0),
        .init("renewal, forced revocation", steps: [.renew, .force], paused: 1),
        .init("first waiter, hand-over", steps: [.ask, .release], paused: 1),
        .init("paused first waiter, hand-over", steps: [.ask, .release], paused: 0),
        .init("hand-over of a reader", setup: [.hold("shared"), .ask], steps: [.release], paused: 0),
        .init("upgrade of another holder", setup: [.hold("shared"), .join, .ask], steps: [.release], paused: 0),
        .init("upgrade, release", setup: [.hold("update")], steps: [.upgrade, .release], paused: 0),
    ]

    package let description: String
    /// What has happened before the transactions begin.
    let setup: [Command]
    /// The last step ends the grant. From then on, the successor asks whenever a transaction has ended.
    let steps: [Command]
    /// The step that stops before one of its writes, or before its commit.
    let paused: Int

    private init(_ description: String, setup: [Command] = [.hold("exclusive")], steps: [Command], paused: Int) {
        self.description = description
        self.setup = setup
        self.steps = steps
        self.paused = paused
    }

    /// Returns all interleavings of the steps and of two transactions, without those that only swap independent moves.
    var interleavings: [[FenceOrder.Move]] {
        let store = self.steps.indices.flatMap { $0 == self.paused ? [FenceOrder.Move.pause, .resume] : [.step($0)] }
        return self.interleavings(
            after: [],
            of: [store, [.begin(0), .check(0), .end(0)], [.begin(1), .check(1), .end(1)]]
        )
    }

    private func interleavings(after done: [FenceOrder.Move], of queues: [[FenceOrder.Move]]) -> [[FenceOrder.Move]] {
        guard queues.contains(where: { !$0.isEmpty }) else { return [done] }
        return queues.indices.flatMap { index -> [[FenceOrder.Move]] in
            guard let move = queues[index].first, done.last.map(move.couldPrecede) != true else { return [] }
            // A snapshot sees nothing of a paused step, and no grant after the last one.
            if case .begin = move, queues[0].isEmpty || queues[0].first == .resume { return [] }
            var rest = queues
            rest[index].removeFirst()
            return self.interleavings(after: done + [move], of: rest)
        }
    }
}

/// One way in which a scenario can run.
struct FenceOrder: CustomStringConvertible {
    enum Move: Hashable {
        case step(Int)
        /// The paused step runs up to its pause, and to its end.
        case pause, resume
        /// A transaction takes its snapshot. At `READ COMMITTED`, its check stops between reading and locking the row.
        case begin(Int)
        case check(Int)
        case end(Int)

        /// Whether this is a move of the first transaction that has the same effect before a move of the second.
        func couldPrecede(_ earlier: Move) -> Bool {
            switch (earlier, self) {
            case (.begin(1), .begin(0)), (.begin(1), .check(0)), (.begin(1), .end(0)): true
            case (.check(1), .begin(0)), (.end(1), .begin(0)), (.check(1), .check(0)), (.end(1), .end(0)): true
            default: false
            }
        }
    }

    /// The two transactions are alike, so each pair of levels occurs once.
    static let levelPairs = (0..<3).flatMap { first in
        (first..<3).map { [first, $0].map { ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"][$0] } }
    }

    let moves: [Move]
    let levels: [String]
    /// The number of the write before which the paused step stops; after the last one, it stops before its commit.
    let pause: Int
    var endings = ["COMMIT", "COMMIT"]

    var description: String {
        "\(self.moves.map { "\($0)" }.joined(separator: " ")), pause \(self.pause), \(self.levels), \(self.endings)"
    }
}
