// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTesting

/// A random program of tasks that take locks.
///
/// Time passes in rounds, in which each task has a turn of its own. So no two act at once, and the program has one right
/// result. Unless its orders cross, inner locks have later names than outer ones, so that it has no deadlock.
struct LockProgram: Sendable {
    /// How long a request waits.
    enum Patience: Sendable {
        case unlimited
        case none
        case limited(rounds: Int)
        case cancelled(afterRounds: Int)
    }

    /// A task, which takes one lock.
    struct Step: Sendable {
        let turn: Int
        let name: Resource
        let mode: LockMode
        let priority: Int
        let patience: Patience
        /// The modes to which it converts the lock, one in each round.
        let conversions: [LockMode]
        /// The tasks that it then runs in a group under the lock.
        let children: [Step]
    }

    enum Fault: Sendable {
        case forcedRelease(Resource)
        case outage
    }

    /// The turns of tasks in a round; faults follow them.
    static let turns = 32
    static let names: [Resource] = ["a", "b", "permits"]

    private(set) var steps: [Step] = []
    /// The fault of each of the first rounds.
    private(set) var faults: [Fault?] = []
    private var generator: SeededGenerator
    private var freeTurns: [Int]
    private let crossesOrders: Bool

    init(seed: UInt64, crossesOrders: Bool = false) {
        self.crossesOrders = crossesOrders
        self.generator = SeededGenerator(seed: seed)
        self.freeTurns = Array(0..<Self.turns).shuffled(using: &self.generator)
        self.steps = (0..<10).compactMap { _ in self.makeStep(from: 0, depth: 0) }
        self.faults = (0..<6).map { _ in
            if self.generator.chance(0.2) { return .forcedRelease(self.pick(Self.names)) }
            return self.generator.chance(0.08) ? .outage : nil
        }
    }

    private mutating func makeStep(from firstName: Int, depth: Int) -> Step? {
        guard let turn = self.freeTurns.popLast() else { return nil }
        let name = Int.random(in: firstName..<Self.names.count, using: &self.generator)
        let isPermit = name == Self.names.count - 1
        let mode: LockMode = isPermit ? .permit(of: 2) : self.pick([.shared, .shared, .update, .exclusive])
        let rounds = self.pick([1, 2])
        let children = isPermit || depth == 2 ? 0 : self.pick([0, 0, 1, 4])
        return Step(
            turn: turn,
            name: Self.names[name],
            mode: mode,
            priority: self.pick([0, 0, 0, 0, 3, 100, -100]),
            patience: self.generator.chance(0.7)
                ? .unlimited : self.pick([.none, .limited(rounds: rounds), .cancelled(afterRounds: rounds)]),
            conversions: mode.covers(.update) ? self.pick([[], [.exclusive], [.exclusive, .shared], [.update]]) : [],
            children: (0..<children).compactMap { _ in
                self.makeStep(from: self.crossesOrders ? 0 : name, depth: depth + 1)
            }
        )
    }

    private mutating func pick<Choice>(_ choices: [Choice]) -> Choice {
        choices[Int.random(in: choices.indices, using: &self.generator)]
    }
}
