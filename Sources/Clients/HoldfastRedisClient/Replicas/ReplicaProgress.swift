// SPDX-License-Identifier: Apache-2.0

/// Up to which time each replica has all writes of its master.
///
/// The master's replication offset is sampled together with the time just before it was asked. A replica of the same
/// history whose offset has reached a sample has every write that ended before that time. Only the clock of this process
/// is used. The type is a pure value without side effects.
package struct ReplicaProgress: Sendable {
    /// A time of this process.
    package typealias Instant = ContinuousClock.Instant

    private struct Sample {
        let time: Instant
        let offset: Int64
    }

    /// How many replicas of a master are used.
    package static let maximumReplicas = 16

    /// The replicas that the master reported last.
    package private(set) var replicas: [RedisAddress] = []
    private let maximumLag: Duration
    /// The replication id, which changes when a master restarts or is replaced.
    private var history: String?
    private var samples: [Sample] = []
    private var caughtUp: [RedisAddress: Instant] = [:]

    /// Creates the state of a master that has not been asked yet.
    package init(maximumLag: Duration) { self.maximumLag = maximumLag }

    /// Records the master's reply to `INFO replication`.
    ///
    /// - Returns: Why no replica can be read; `nil` if some may.
    package mutating func observe(master info: String, askedAt time: Instant) -> String? {
        let history = Handshake.field("master_replid", of: info)
        if history != self.history { self = ReplicaProgress(maximumLag: self.maximumLag) }
        guard Handshake.field("role", of: info) == "master", history != nil,
            let offset = Handshake.field("master_repl_offset", of: info).flatMap({ Int64($0) })
        else {
            self = ReplicaProgress(maximumLag: self.maximumLag)
            return "it does not report the replication offset of a master"
        }
        self.history = history
        self.samples.removeAll { $0.time < time - self.maximumLag }
        self.samples.append(Sample(time: time, offset: offset))
        let replicas = (0..<Self.maximumReplicas).compactMap {
            Handshake.field("slave\($0)", of: info).flatMap(Self.address)
        }
        self.replicas = replicas
        self.caughtUp = self.caughtUp.filter { replicas.contains($0.key) }
        return replicas.isEmpty ? "it has no replica that is online" : nil
    }

    /// Records a replica's reply to `INFO replication`.
    ///
    /// - Returns: Why it cannot be read; `nil` if it can.
    package mutating func observe(replica info: String, at address: RedisAddress) -> String? {
        self.forget(address)
        guard Handshake.field("role", of: info) == "slave", self.replicas.contains(address),
            Handshake.field("master_replid", of: info) == self.history
        else { return "it does not follow this master" }
        guard Handshake.field("replica_announced", of: info) != "0" else {
            return "it is hidden from clients (replica-announced no)"
        }
        guard Handshake.field("master_link_status", of: info) == "up" else { return "it is cut off from its master" }
        guard let offset = Handshake.field("slave_repl_offset", of: info).flatMap({ Int64($0) }),
            let sample = self.samples.last(where: { $0.offset <= offset })
        else { return "it lags behind its master" }
        self.caughtUp[address] = sample.time
        return nil
    }

    /// Records that nothing is known about a replica.
    package mutating func forget(_ address: RedisAddress) { self.caughtUp[address] = nil }

    /// Returns the replicas that have all writes up to a time, and do not lag more than allowed.
    package func replicas(withWritesUpTo time: Instant, now: Instant) -> [RedisAddress] {
        let limit = max(time, now - self.maximumLag)
        return self.replicas.filter { self.caughtUp[$0].map { $0 > limit } ?? false }
    }

    /// Parses `ip=10.0.0.2,port=6379,state=online,offset=14,lag=0`; `nil` for a replica that is still loading.
    private static func address(_ line: String) -> RedisAddress? {
        let fields = line.split(separator: ",")
        func value(_ name: String) -> Substring? { fields.first { $0.hasPrefix(name) }?.dropFirst(name.count) }
        guard value("state=") == "online", let host = value("ip="), !host.isEmpty,
            let port = value("port=").flatMap({ Int($0) }), (1...65_535).contains(port)
        else { return nil }
        return RedisAddress(host: String(host), port: port)
    }
}
