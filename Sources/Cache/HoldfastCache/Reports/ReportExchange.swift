// SPDX-License-Identifier: Apache-2.0

/// The records in a tier through which operators ask processes, and processes answer.
///
/// Each process keeps a ``ProcessReport`` in one of a fixed number of slots, so that an operator finds all of them without a
/// scan. It replaces the report by a farewell when it shuts down, so a report that grows old is that of a process that has
/// crashed or is cut off. While an operator keeps the record `watch` alive, and announces it on the bus, processes report
/// more often. Requests for profiles have slots too. Every record has a TTL: nobody cleans up, and no clocks are compared.
///
/// Calls go straight to one server. They pass no circuit breaker, and are in no statistics of a cache.
package struct ReportExchange: Sendable {
    /// A request for a profile.
    package struct ProfileRequest: Codable, Sendable {
        let id: String
        package let milliseconds: Int64
        /// A part of the names of the processes that are asked; `nil` for all.
        let process: String?

        package init(id: String, milliseconds: Int64, process: String?) {
            self.id = id
            self.milliseconds = milliseconds
            self.process = process
        }

        /// Whether a process is asked.
        package func concerns(_ name: String) -> Bool {
            self.process.map { name.utf8.firstRange(of: $0.utf8) != nil } ?? true
        }
    }

    private struct Record<Body: Codable & Sendable>: Codable, Sendable {
        var v = 1
        let body: Body
    }

    /// The namespace of the records, which no cache can have.
    package static let namespace = BusMessage.reportNamespace
    /// How long processes report after an operator last asked.
    package static let watchTTL: Duration = .seconds(30)
    /// The time between two reports of a process while an operator watches, and otherwise.
    package static let reportInterval: Duration = .seconds(2)
    static let idleInterval: Duration = .seconds(10)
    /// How long a process without a bus can take to answer.
    package static let discoveryTime = Self.idleInterval + Self.reportInterval
    /// The age at which a report that was asked for is that of a silent process: four intervals.
    package static let longestSilence = Self.reportInterval * 4
    /// How long the last report of a process stays, unless the process is expected to end.
    static let reportTTL: Duration = .seconds(600)
    package static let lastReportTTL: Duration = .seconds(10)
    /// How long processes can find a request for a profile.
    package static let requestTTL: Duration = .seconds(15)
    /// The durations of profiles.
    package static let profileDurations = Duration.milliseconds(100)...Duration.seconds(60)
    /// The maximum size of a report.
    static let largestReport = 64 << 10
    /// The maximum size of a profile; Memcached and NATS store 1 MiB by default.
    static let largestProfile = 256 << 10

    private static let profileTTL: Duration = .seconds(60)
    private static let watchKey = "watch"
    private static let requestKeys = (0..<8).map { "profile/\($0)" }
    private static let reportKeys = (0..<512).map { "process/\($0)" }
    /// The number of slots among which a process looks for a free one.
    private static let probes = 16
    /// How often a process writes a report whose slot has changed meanwhile.
    private static let attempts = 4
    /// The most bytes that one read asks for.
    private static let largestReply = 8 << 20

    private let tier: any CacheTier
    private let keyspace: String
    /// Whether the program `holdfast` can open the tier.
    let isKnownToCommands: Bool

    /// Creates the exchange on the first server of a tier; `nil` if the tier must get no records.
    package init?(_ tier: any CacheTier) {
        guard let first = tier.traits.servers.first, !first.hasForeignKeys else { return nil }
        (self.tier, self.keyspace, self.isKnownToCommands) = (first.tier, tier.keyspace, first.counter != nil)
    }

    // MARK: - For operators

    /// The message that tells processes to look for requests.
    ///
    /// Its sender and number never change. Versions that do not know it therefore drop it as a repetition, and notice no gap.
    package var announcement: [UInt8] {
        var message = BusMessage(origin: 0, sequence: 1, namespace: Self.namespace, changes: [])
        message.keyspace = self.keyspace
        return message.encoded
    }

    /// Asks processes to report for ``watchTTL``.
    package func watch() async throws {
        _ = try await self.write(Self.encoded(true), to: Self.watchKey, for: Self.watchTTL, if: .always)
    }

    /// Stores a request for a profile.
    package func add(_ request: ProfileRequest) async throws {
        guard try await self.claim(Self.requestKeys, with: Self.encoded(request), for: Self.requestTTL) != nil else {
            let message = "\(Self.requestKeys.count) profiles were asked for in the last seconds, which is the limit"
            throw CacheError(.conflict, message)
        }
    }

    /// Reads the newest report of each process, sorted by name.
    package func reports() async throws -> [ProcessReport] {
        var newest: [String: ProcessReport] = [:]
        for entry in try await self.read(Self.reportKeys, ofAtMost: Self.largestReport) {
            guard var report: ProcessReport = Self.decoded(entry) else { continue }
            report.age = entry.age
            if report.age <= newest[report.id]?.age ?? report.age { newest[report.id] = report }
        }
        return newest.values.sorted { $0.name == $1.name ? $0.id < $1.id : $0.name < $1.name }
    }

    /// Reads the profiles that processes have stored for a request, in order; `nil` where there is none.
    package func profiles(of processes: [String], for request: ProfileRequest) async throws -> [[UInt8]?] {
        let keys = processes.map { Self.key(of: request, process: $0) }
        return try await self.read(keys, ofAtMost: Self.largestProfile).map(\.payload)
    }

    // MARK: - For processes

    /// Reads the requests for profiles; `nil` if no operator watches.
    func requests() async throws -> [ProfileRequest]? {
        guard try await self.read([Self.watchKey], ofAtMost: 1).first?.payload != nil else { return nil }
        return try await self.read(Self.requestKeys, ofAtMost: Self.largestReport).compactMap { Self.decoded($0) }
    }

    /// Stores a report in the slot of the last one, or in a free slot.
    ///
    /// Each write has a condition, so that one that arrives late cannot replace a farewell. Only a slot that refuses the
    /// version that it shows is written without one, as on a Redis that has lost changes in a restart or a failover.
    package func store(_ report: ProcessReport, in slot: ReportSlot, for ttl: Duration) async throws {
        var report = report
        var payload = try Self.encoded(report)
        while payload.count > Self.largestReport, report.shorten() { payload = try Self.encoded(report) }
        var refused: (key: String, version: UInt64)?
        for _ in 0..<Self.attempts {
            guard let found = try await self.find(slot, of: report.id) else { break }
            guard slot.beginWrite(to: found.key, isFarewell: report.ended == true) else { return }
            let isRefusedAgain = refused.map { $0 == found } ?? false
            let condition: TierWrite.Condition = isRefusedAgain ? .always : .version(found.version)
            if let written = try await self.write(payload, to: found.key, for: ttl, if: condition) {
                return slot.confirm(version: written)
            }
            refused = found
        }
        throw CacheError(.conflict, "no slot for a report was free; a tier has \(Self.reportKeys.count)")
    }

    /// Returns the key and the version of a process's slot, or of a free one if another process has taken that.
    private func find(_ slot: ReportSlot, of process: String) async throws -> (key: String, version: UInt64)? {
        let last = slot.last
        if let key = last.key, let version = last.version { return (key, version) }
        let keys = [last.key].compactMap(\.self) + Self.reportKeys.shuffled().prefix(Self.probes)
        let entries = try await self.read(keys, ofAtMost: Self.largestReport)
        let slots = zip(keys, entries)
        let free = slots.first { $1.payload == nil || (Self.decoded($1) as ProcessReport?)?.id == process }
        // A program that keeps failing can fill all slots; no running process has a report of that age.
        let oldest = slots.filter { $1.age > Self.discoveryTime }.max { $0.1.age < $1.1.age }
        return (free ?? oldest).map { ($0, $1.version) }
    }

    /// Stores the profile of a process.
    func store(_ profile: ServiceProfile, of process: String, for request: ProfileRequest) async throws {
        let payload = Array(profile.fitting(bytes: Self.largestProfile).json.utf8)
        _ = try await self.write(
            payload,
            to: Self.key(of: request, process: process),
            for: Self.profileTTL,
            if: .always
        )
    }

    // MARK: - Records

    private static func key(of request: ProfileRequest, process: String) -> String { "answer/\(request.id)/\(process)" }

    private static func encoded<Body: Codable & Sendable>(_ body: Body) throws -> [UInt8] {
        try JSONCacheCodec<Record<Body>>().encode(Record(body: body))
    }

    /// The body of a record; `nil` if it is damaged, too large or of another version.
    private static func decoded<Body: Codable & Sendable>(_ entry: TierEntry) -> Body? {
        guard let payload = entry.payload, payload.count <= Self.largestReport,
            let record = try? JSONCacheCodec<Record<Body>>().decode(payload[...]), record.v == 1
        else { return nil }
        return record.body
    }

    private func read(_ keys: [String], ofAtMost size: Int) async throws -> [TierEntry] {
        var entries: [TierEntry] = []
        for batch in keys.chunked(by: Self.largestReply / size) {
            entries += try await self.tier.read(batch, in: Self.namespace, for: .inspection).entries
        }
        return entries
    }

    private func write(_ payload: [UInt8], to key: String, for ttl: Duration, if condition: TierWrite.Condition)
        async throws -> UInt64?
    {
        let write = TierWrite(key: key, payload: payload, timeToLive: ttl, condition: condition)
        guard case .written(let version)? = try await self.tier.write([write.expendable], in: Self.namespace).first
        else {
            return nil
        }
        return version
    }

    /// Writes to the first of some slots that is free, and returns the version.
    private func claim(_ keys: [String], with payload: [UInt8], for ttl: Duration) async throws -> UInt64? {
        for (key, entry) in zip(keys, try await self.read(keys, ofAtMost: Self.largestReport))
        where entry.payload == nil {
            let version = try await self.write(payload, to: key, for: ttl, if: .version(entry.version))
            if let version { return version }
        }
        return nil
    }
}
