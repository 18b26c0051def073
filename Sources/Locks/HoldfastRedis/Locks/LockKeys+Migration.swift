// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
package import HoldfastRedisClient
package import NIOCore

extension LockKeys {
    /// Finds the node that has the lock while its slot migrates.
    ///
    /// Only the operator's `MIGRATE` moves keys, because it fails if a key is on both nodes. So a lock that has one key
    /// left on the old node waits for it, as does a free lock whose record is still there.
    ///
    /// - Parameters:
    ///   - source: The node that the slot leaves.
    ///   - deadline: The time limit.
    ///   - node: Returns a connection to another node.
    /// - Returns: The node. A free lock is on the node that the slot moves to.
    package func locate(
        migratingFrom source: CommandConnection,
        by deadline: NIODeadline,
        node: (ClusterRedirect) -> CommandConnection?
    ) async -> KeyLocation {
        let answers = await source.send(
            all: [.strings(["GET", self.lock]), .strings(["GET", self.record])],
            by: deadline
        )
        let replies = answers.compactMap { try? $0.get() }
        guard replies.count == 2 else { return .unknown }
        if case (.string, .string) = (replies[0], replies[1]) { return .source }
        let lines = replies.compactMap { if case .error(let line) = $0 { line } else { nil } }
        let redirects = lines.compactMap { ClusterRedirect($0, from: source.address) }
        guard redirects.count == 2, let redirect = redirects.first, redirect == redirects[1], redirect.isOnce,
            let target = node(redirect), await self.carryHighWaterMark(from: source, to: target, by: deadline)
        else { return .unknown }
        return .target(redirect)
    }

    /// Gives a lock without a record one with the highest token of its slot, which a script on the target cannot read.
    ///
    /// - Returns: Whether both nodes have answered.
    private func carryHighWaterMark(
        from source: CommandConnection,
        to target: CommandConnection,
        by deadline: NIODeadline
    ) async -> Bool {
        let asking = CommandRequest.strings(["ASKING"])
        let read = ["GET", "hf:o:{\(self.slot.tag)}:token"]
        guard var mark = try? await source.send(.strings(read), by: deadline).get() else { return false }
        if case .error = mark {
            guard let moved = try? await target.send(all: [asking, .strings(read)], by: deadline).last?.get() else {
                return false
            }
            mark = moved
        }
        guard let token = mark.number, (1..<ScriptReplies.largest).contains(token) else { return true }
        // The record of a free lock; see `record.lua`.
        let write = ["SET", self.record, "G\(token)||0|0|0|0|0|0|0|0|0|0|0|||0||||", "NX", "PX", "60000"]
        return (try? await target.send(all: [asking, .strings(write)], by: deadline).last?.get()) != nil
    }
}
