// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// Sends the same random commands to a store and to `LockTable`, and compares the replies.
///
/// Two clients send requests of all kinds for two resources. Fencing tokens are compared by their order, times with a
/// tolerance, and signals as a set at the end. If a run diverges, the error contains its seed and its commands, so that
/// the run can be repeated.
public struct ModelRun: Sendable {
    /// A difference between the replies of a store and those of the model.
    public struct Divergence: Error, CustomStringConvertible {
        /// The seed, the commands up to the difference, and both replies.
        public let description: String
    }

    /// The seed of the random commands.
    public var seed: UInt64
    /// The number of commands.
    public var commands: Int
    /// Whether some leases are short and expire.
    ///
    /// In a store that uses real time, each of these steps takes real time.
    public var passesTime: Bool
    /// The largest accepted difference between the times in two replies.
    public var tolerance: Duration

    /// Creates a description of a run.
    ///
    /// - Parameters:
    ///   - seed: The seed of the random commands.
    ///   - commands: The number of commands.
    ///   - passesTime: Whether some leases are short and expire.
    ///   - tolerance: The largest accepted difference between the times in two replies.
    public init(seed: UInt64 = 0, commands: Int = 30, passesTime: Bool = false, tolerance: Duration = .seconds(5)) {
        self.seed = seed
        self.commands = commands
        self.passesTime = passesTime
        self.tolerance = tolerance
    }

    /// Runs the commands with two new clients of a store.
    ///
    /// - Parameter subject: The store. Its ``StoreContract/Subject/namePrefix`` must be new.
    /// - Throws: ``Divergence``, or the errors of the store.
    public func check(_ subject: StoreContract.Subject) async throws {
        let bench = ContractBench(subject, a: try await subject.makeStore(), b: try await subject.makeStore())
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await bench.a.store.run() }
            group.addTask { try await bench.b.store.run() }
            group.addTask {
                var session = try ModelSession(self, in: bench, seed: self.seed, prefix: "")
                try await session.run()
            }
            defer { group.cancelAll() }
            try await group.next()
        }
    }

    /// Runs the commands of several seeds with the same two clients, for stores with slow connections.
    ///
    /// - Parameters:
    ///   - subject: The store.
    ///   - seeds: The seeds. Each uses its own resource names.
    /// - Throws: ``Divergence``, or the errors of the store.
    public func check(_ subject: StoreContract.Subject, seeds: Range<UInt64>) async throws {
        let bench = ContractBench(subject, a: try await subject.makeStore(), b: try await subject.makeStore())
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await bench.a.store.run() }
            group.addTask { try await bench.b.store.run() }
            group.addTask {
                for seed in seeds {
                    var session = try ModelSession(self, in: bench, seed: seed, prefix: "\(seed)/")
                    try await session.run()
                }
            }
            defer { group.cancelAll() }
            try await group.next()
        }
    }
}
