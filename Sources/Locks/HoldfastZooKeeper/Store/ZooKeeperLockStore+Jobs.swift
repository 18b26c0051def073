// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import HoldfastSystem
import Synchronization

/// The record of a schedule is a persistent node: its retention in milliseconds, a tab, and the record.
///
/// Nodes do not expire, so each store that writes records deletes the expired ones, by the clock of the servers.
extension ZooKeeperLockStore: JobStore {
    private static let jobSweepInterval: Duration = .seconds(3600)

    /// The contents of a node.
    private struct JobNode {
        let job: StoredJob
        /// When the record expires, in milliseconds since 1970.
        let end: Int64

        init?(_ reply: CallReply) {
            let parts = reply.data.split(separator: UInt8(ascii: "\t"), maxSplits: 1)
                .map { String(decoding: $0, as: UTF8.self) }
            guard parts.count == 2, let retention = Int64(parts[0]), let job = StoredJob(text: parts[1]),
                let stat = reply.stat
            else { return nil }
            let (end, overflow) = stat.modifiedAt.addingReportingOverflow(retention)
            (self.job, self.end) = (job, overflow ? .max : end)
        }
    }

    private var jobsNode: String { "\(self.ownNode)/jobs" }

    private func jobPath(of name: Resource) -> String { LockPath.path(of: name, below: self.jobsNode, names: .flat) }

    package func jobs(named names: [Resource]) async throws -> [Resource: StoredJob] {
        try await self.jobNodes(at: names.map(self.jobPath), in: self.connect()).mapValues(\.job)
    }

    package func write(_ job: StoredJob, under grant: GrantKey, keptFor retention: Duration) async throws -> Bool {
        let context = try await self.connect()
        let path = self.jobPath(of: grant.resource)
        let data = Array("\(retention.millisecondsRoundedUp)\t\(job.text)".utf8)
        for _ in 0..<3 {
            guard let entry = self.machine.withLock({ $0[grant.id] }), entry.hold != nil, let holder = entry.path
            else { return false }
            let replies = await context.replies(to: [.current(.read(path: holder)), .read(path: path)])
            guard let granted = try self.found(replies[0], at: holder)?.stat?.createdAt else { return false }
            let known = try self.found(replies[1], at: path)
            guard job.replaces(known.flatMap(JobNode.init)?.job) else { return true }
            if known == nil { try await self.createParents(of: self.jobsNode, in: context) }
            let reply = await context.reply(
                to: .guarded(path: path, data: data, version: known?.stat?.version, by: holder)
            )
            switch reply.code {
            case .ok:
                await self.sweepJobs(expiredBy: granted, in: context)
                return true
            case .noNode, .nodeExists, .badVersion: continue
            default: throw reply.code.error(to: "write \(path)", at: self.address)
            }
        }
        throw LockError(.storeUnavailable, "\(path) has changed during each attempt to write it")
    }

    package func jobs() async throws -> [Resource: StoredJob] {
        let now = WallClock.milliseconds
        return try await self.jobNodes(in: self.connect()).compactMapValues { $0.end > now ? $0.job : nil }
    }

    private func jobNodes(in context: CallContext) async throws -> [Resource: JobNode] {
        let parent = self.jobsNode
        let children = try self.found(await context.reply(to: .current(.children(of: parent))), at: parent)?.children
        return try await self.jobNodes(at: (children ?? []).map { LockPath.child($0, of: parent) }, in: context)
    }

    private func jobNodes(at allPaths: [String], in context: CallContext) async throws -> [Resource: JobNode] {
        let parent = self.jobsNode
        var nodes: [Resource: JobNode] = [:]
        for paths in allPaths.chunked(by: 256) {
            // A session keeps the order of its calls, so one `sync` serves all reads.
            let reads: [ServerCall] = paths.map { $0 == paths.first ? .current(.read(path: $0)) : .read(path: $0) }
            for (path, reply) in zip(paths, await context.replies(to: reads)) {
                guard let name = LockPath.resource(at: path, below: parent, names: .flat) else { continue }
                nodes[name] = try self.found(reply, at: path).flatMap(JobNode.init)
            }
        }
        return nodes
    }

    private func sweepJobs(expiredBy time: Int64, in context: CallContext) async {
        let isDue = self.lastJobSweep.withLock { last in
            if let last, .now < last + Self.jobSweepInterval { return false }
            last = .now
            return true
        }
        guard isDue, let nodes = try? await self.jobNodes(in: context) else { return }
        let expired = nodes.filter { $0.value.end <= time }.keys
        if !expired.isEmpty { _ = await context.replies(to: expired.map { .delete(path: self.jobPath(of: $0)) }) }
    }

    /// Returns the reply to a read, or `nil` if the node does not exist.
    private func found(_ reply: CallReply, at path: String) throws -> CallReply? {
        guard reply.code != .noNode else { return nil }
        guard reply.code == .ok else { throw reply.code.error(to: "read \(path)", at: self.address) }
        return reply
    }
}
