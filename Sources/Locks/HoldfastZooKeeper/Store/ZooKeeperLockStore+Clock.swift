// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// ZooKeeper tells the time only as that of a change, so the store writes to the empty node `root/.holdfast/clock`.
extension ZooKeeperLockStore: TimestampingStore {
    package func timestamp() async throws -> UInt64 {
        let context = try await self.connect()
        let path = "\(self.ownNode)/clock"
        let touch = ServerCall.write(path: path, data: [], version: -1)
        var reply = await context.reply(to: touch)
        if reply.code == .noNode {
            try await self.createParents(of: self.ownNode, in: context)
            let created = await context.reply(to: .create(path: path, data: [], kind: .persistent))
            reply = created.code == .ok || created.code == .nodeExists ? await context.reply(to: touch) : created
        }
        guard reply.code == .ok, let stat = reply.stat else {
            throw reply.code.error(to: "write \(path)", at: self.address)
        }
        // The servers count milliseconds.
        try await Task.sleep(for: .milliseconds(1))
        return UInt64(clamping: stat.modifiedAt) * 1000
    }
}
