// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

extension AsyncCache where Key: CacheKey {
    /// Counts which keys this process reads, and adds the counts to the tier every five minutes, until the task is
    /// cancelled.
    ///
    /// ``WarmingSource/mostUsed(_:)`` and ``LoadingCache/warmByTimeOfDay(limit:keysPerSecond:onProgress:)``
    /// use the counts. The tier keeps the 1,000 most used keys of each quarter of an hour for three days, encrypted if the cache is.
    /// Counts that it does not accept are dropped, and counted in ``CacheStatistics/tierFailures``.
    ///
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument`` if the cache is local, or its usage is being
    ///   recorded already.
    public func recordUsage() async throws {
        try await self.usageHistory().recordUsage()
    }

    fileprivate func usageHistory() throws(CacheError) -> KeyRecords<Key, Value> {
        try KeyRecords(of: self.memory, for: "that could keep the usage of its keys")
    }
}

extension LoadingCache where Key: CacheKey {
    /// Loads keys shortly before the time of day at which they are usually read, until the task is cancelled.
    ///
    /// A minute before each quarter of an hour, it warms the keys that ``AsyncCache/recordUsage()`` counted in that quarter on at
    /// least two of the last three days. Keys without a daily pattern therefore cost no loads.
    ///
    /// The prediction treats all days alike. It can take two days to adapt after a weekend or a change to summer time.
    ///
    /// - Parameters:
    ///   - limit: The largest number of keys for each quarter of an hour; the most used ones come first.
    ///   - keysPerSecond: The highest rate, to spare the source; `nil` for no limit.
    ///   - onProgress: Called after each 100 keys.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument`` if the cache is local or a number is below 1.
    ///   When the tier or the source fails, the rest of that quarter is left out, and the statistics count the failure.
    public func warmByTimeOfDay(
        limit: Int = 1000,
        keysPerSecond: Int? = nil,
        onProgress: (WarmingProgress) -> Void = { _ in }
    ) async throws {
        try await self.usageHistory()
            .warmByTimeOfDay(limit: limit, keysPerSecond: keysPerSecond, onProgress: onProgress, loader: self.loader)
    }
}

// The usage of keys by all processes, which the tier keeps for some days, and the keys that are warmed from it.
extension KeyRecords {
    /// How often a process adds its counts to the tier; a divisor of the period.
    private static var savingInterval: Duration { .seconds(5 * 60) }
    /// How long before a period its keys are loaded.
    private static var lead: Duration { .seconds(60) }
    /// The number of records that are read at once.
    private static var recordsPerCall: Int { 16 }

    fileprivate func recordUsage() async throws {
        guard self.memory.typed.observation.beginUsage(capacity: 2 * KeyUsage.maximumKeys) else {
            throw CacheError(.invalidArgument, "the usage of cache '\(self.memory.name)' is being recorded already")
        }
        defer { self.memory.typed.observation.endUsage() }
        while let end = await self.sleep(untilMultipleOf: Self.savingInterval) {
            var usage = KeyUsage()
            for (key, count) in self.memory.typed.observation.takeUsage() { usage.add(count, to: key.name) }
            guard !usage.reads.isEmpty else { continue }
            do {
                try await self.save(usage, in: KeyUsage.period(at: end - Self.savingInterval))
            } catch {
                if !Task.isCancelled { self.memory.core.noteTierFailure(error) }
            }
        }
    }

    fileprivate func warmByTimeOfDay(
        limit: Int,
        keysPerSecond: Int?,
        onProgress: (WarmingProgress) -> Void,
        loader: BoxedLoader
    ) async throws {
        guard limit > 0, keysPerSecond ?? 1 > 0 else {
            throw CacheError(.invalidArgument, "limit and keysPerSecond must be 1 or more")
        }
        while let start = await self.sleep(untilMultipleOf: KeyUsage.period, less: Self.lead) {
            let earlier = (1...KeyUsage.days).map { KeyUsage.period(at: start) - $0 * KeyUsage.periodsPerDay }
            do {
                let usages = try await self.records(of: earlier).map { KeyUsage(self.record(in: $0)) }
                let names = KeyUsage.recurring(in: usages)
                let keys = names.compactMap(Key.init(cacheKey:)).prefix(limit)
                // The failures of the source are counted as those of its loads.
                _ = try? await WarmOperation(for: self.memory, keysPerSecond: keysPerSecond, loader: loader)
                    .run(.keys(keys), onProgress: onProgress)
            } catch {
                if !Task.isCancelled { self.memory.core.noteTierFailure(error) }
            }
        }
    }

    /// Returns the most used keys of the last 24 hours.
    func mostUsedKeys(limit: Int) async throws -> [Key] {
        let now = KeyUsage.period(at: self.memory.core.service.clock.unixTime)
        var sum = KeyUsage()
        for periods in Array((now - KeyUsage.periodsPerDay)...now).chunked(by: Self.recordsPerCall) {
            for record in try await self.records(of: periods) { sum.add(KeyUsage(self.record(in: record))) }
        }
        return Array(sum.ranking.compactMap(Key.init(cacheKey:)).prefix(max(0, limit)))
    }

    /// Sleeps until the time since 1970 is a multiple of an interval, or until shortly before.
    ///
    /// - Returns: The multiple; `nil` if the task was cancelled.
    private func sleep(untilMultipleOf interval: Duration, less lead: Duration = .zero) async -> Duration? {
        let clock = self.memory.core.service.clock
        let now = clock.unixTime + lead
        let next = interval * (now.nanoseconds / interval.nanoseconds + 1)
        try? await clock.sleep(for: next - now)
        return Task.isCancelled ? nil : next
    }

    // MARK: - Records in the tier

    private static func recordName(_ period: Int64) -> String { "usage/\(period)" }

    private func records(of periods: [Int64]) async throws -> [TierEntry] {
        let (names, namespace) = (periods.map(Self.recordName), self.savedKeysName)
        return try await self.tierClient.tier.request(.read) { try await $0.read(names, in: namespace, for: .lookup) }
            .entries
    }

    /// Adds counts to those of the other processes, which save theirs at the same moment.
    private func save(_ usage: KeyUsage, in period: Int64) async throws {
        let (namespace, pauses) = (self.savedKeysName, RetrySchedule(base: .milliseconds(100), cap: .seconds(10)))
        _ = try await pauses.untilWritten(on: self.memory.core.service.clock.sleeper) { () -> UInt64? in
            let record = try await self.records(of: [period]).first ?? .absent
            var sum = KeyUsage(self.record(in: record))
            sum.add(usage)
            let write = TierWrite(
                key: Self.recordName(period),
                payload: try self.sealed(sum.encoded()),
                timeToLive: KeyUsage.period * (KeyUsage.days * KeyUsage.periodsPerDay + 1),
                condition: .version(record.version)
            )
            let reply = try await self.tierClient.tier.request(.write) {
                try await $0.write([write.expendable], in: namespace).first
            }
            return if case .written(let version)? = reply { version } else { nil }
        }
    }
}
