// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedisClient

/// The failover by which a replica has become a master.
///
/// Only a process that has used the former master can tell whether changes were lost. So the first process that uses a
/// namespace afterwards decides for all: a witness compares its ``ChangeTrail``, and any other raises the minimum. It then
/// leaves a key beside the generations, named by the run of the server and with the id of its former master.
struct Promotion: Sendable {
    /// How long the key stays after the last start of a process.
    private static let keyLife: Duration = .seconds(366 * 24 * 60 * 60)

    private let run: String
    /// `nil` once the server has forgotten it, which it does when it has been without replicas.
    private let formerID: String?
    /// Whether this process has used the former master.
    let isWitnessed: Bool
    /// The namespaces for which this process knows that a decision was made.
    var decided: Set<[UInt8]> = []

    /// Returns the promotion of a server; `nil` for a replica, and for a master that never was one.
    ///
    /// - Parameters:
    ///   - history: The history of the server.
    ///   - known: The result for an earlier history at the same address.
    ///   - isWitnessed: Whether this process has used a predecessor.
    init?(of history: ServerHistory?, after known: Promotion?, isWitnessed: Bool) {
        guard let history, history.isMaster, history.source == .master else { return nil }
        if let known, known.run == history.run, history.formerID == nil || history.formerID == known.formerID {
            self = known
            return
        }
        self.run = history.run
        self.formerID = history.formerID
        self.isWitnessed = isWitnessed
    }

    /// Returns whether any process has decided about a namespace.
    func isRecorded(in names: CacheKeys, by client: RedisClient) async throws(LockError) -> Bool {
        let key = names.promotion(of: self.run)
        guard let stored = try await client.run(["GET", key], on: .slot(names.slot)).text else { return false }
        return self.formerID == nil || stored == self.formerID
    }

    /// Records the decision; on a server that takes no writes, the next process decides again.
    func record(in names: CacheKeys, by client: RedisClient) async {
        let command = [
            "SET", names.promotion(of: self.run), self.formerID ?? "", "PX", "\(Self.keyLife.millisecondsRoundedUp)",
        ]
        _ = try? await client.run(command, on: .slot(names.slot))
    }
}
