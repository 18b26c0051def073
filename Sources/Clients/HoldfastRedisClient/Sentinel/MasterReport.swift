// SPDX-License-Identifier: Apache-2.0

/// A Sentinel's report about a master.
package struct MasterReport: Sendable, Hashable {
    /// The address of the master, as the Sentinel knows it.
    package let address: RedisAddress
    /// The configuration epoch, which increases with each failover; the report with the highest one is valid.
    package let epoch: Int64
    /// How many replicas the Sentinel knows, also those that are down.
    package let replicas: Int

    /// Creates a report.
    package init(address: RedisAddress, epoch: Int64, replicas: Int = 0) {
        self.replicas = replicas
        self.address = address
        self.epoch = epoch
    }

    /// Parses a reply to `SENTINEL MASTER`, which contains names and values in turn.
    package init?(_ reply: RedisReply) {
        guard let parts = reply.elements, parts.count.isMultiple(of: 2) else { return nil }
        var fields: [String: String] = [:]
        for index in stride(from: 0, to: parts.count, by: 2) {
            if let name = parts[index].text, let value = parts[index + 1].text { fields[name] = value }
        }
        guard let host = fields["ip"], !host.isEmpty, let port = fields["port"].flatMap({ Int($0) }),
            (1...65_535).contains(port)
        else { return nil }
        self.init(
            address: RedisAddress(host: host, port: port),
            epoch: fields["config-epoch"].flatMap { Int64($0) } ?? 0,
            replicas: fields["num-slaves"].flatMap { Int($0) } ?? 0
        )
    }

    /// Chooses the report with the highest epoch.
    ///
    /// During a failover, Sentinels can report the old and the new master with the same epoch, because one has not
    /// finished the failover while the others already know its result. Then the address that was announced last is
    /// chosen. Without an announcement, addresses that were not the master in an earlier epoch are preferred, and among
    /// them the most frequent one.
    ///
    /// - Parameters:
    ///   - reports: The report of each Sentinel. The inner value is `nil` if there is none, and the outer value is
    ///     `nil` while the reply is pending.
    ///   - announced: The last address that a Sentinel announced, if any.
    /// - Returns: The report. The inner value is `nil` if no Sentinel knows the master. The outer value is `nil` while
    ///   more replies are needed: those of a majority, or of all if the reports differ or none confirms the
    ///   announcement.
    package static func choice(_ reports: [MasterReport??], announced: RedisAddress? = nil) -> MasterReport?? {
        let known = reports.compactMap { $0 ?? nil }
        let isComplete = !reports.contains { $0 == nil }
        let latest = known.map(\.epoch).max()
        let best = known.filter { $0.epoch == latest }
        let confirmed = best.first { $0.address == announced }
        let isSettled = announced == nil ? best.allSatisfy { $0.address == best.first?.address } : confirmed != nil
        guard isComplete || (known.count > reports.count / 2 && isSettled) else { return nil }
        if let confirmed { return .some(confirmed) }
        let former = Set(known.filter { $0.epoch != latest }.map(\.address))
        let others = best.filter { !former.contains($0.address) }
        let candidates = others.isEmpty ? best : others
        return .some(
            candidates.max { one, other in
                candidates.count { $0.address == one.address } < candidates.count { $0.address == other.address }
            }
        )
    }
}
