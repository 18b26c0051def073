// SPDX-License-Identifier: Apache-2.0

import Holdfast
package import HoldfastCache
package import HoldfastCore
package import HoldfastSystem
import Synchronization

/// Changes entries of a cache in its tier for operators, without knowing the type of its values, and notifies the
/// services.
///
/// It makes the same changes as a ``SharedCache``. Services are notified before a call returns; if that fails, the
/// change in the tier remains.
package struct TierEditor: Sendable {
    /// A value to write, with its lifetime and tags.
    package struct Draft: Sendable {
        /// The key.
        package var key: String
        /// The bytes of the value, as its codec makes them.
        package var value: [UInt8]
        /// The time to live; `nil` for that of the cache in each service that reads the entry.
        package var timeToLive: Duration?
        /// The tags.
        ///
        /// Tags that are equal as Swift strings are one tag.
        package var tags: [String]

        /// Creates a draft.
        package init(key: String, value: [UInt8], timeToLive: Duration? = nil, tags: [String] = []) {
            self.key = key
            self.value = value
            self.timeToLive = timeToLive
            self.tags = tags
        }

        /// Checks the limits of the tier.
        ///
        /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument``.
        package func validate(in namespace: String) throws(CacheError) {
            try CacheLimits.check([self.key], in: namespace)
            if let ttl = self.timeToLive {
                guard ttl > .zero else {
                    throw CacheError(
                        .invalidArgument,
                        "a time to live must be above zero; leave it out for that of the cache"
                    )
                }
                guard ttl <= CacheLimits.longestLife else {
                    let days = CacheLimits.longestLife.components.seconds / 86_400
                    throw CacheError(.invalidArgument, "a time to live must be at most \(days) days")
                }
            }
            let tags = self.ownTags
            try CacheOptions.check(tags)
            // The limit of the tier includes the metadata.
            var envelope = Envelope(codec: 0)
            envelope.tags = tags
            envelope.writer = String(repeating: "w", count: Envelope.longestWriter)
            let maximumSize = CacheLimits.largestValue - envelope.encoded(for: self.key, in: namespace).count
            guard self.value.count <= maximumSize else {
                throw CacheError(
                    .invalidArgument,
                    "a value with these tags must have at most \(maximumSize) bytes, this one has \(self.value.count)"
                )
            }
        }

        fileprivate var options: CacheOptions {
            CacheOptions().with {
                $0.timeToLive = self.timeToLive
                // The time to live is exact.
                $0.jitter = 0
            }
        }

        /// The tags in their common Unicode form, each once and sorted by bytes.
        fileprivate var ownTags: [String] {
            Set(self.tags).map(UnicodeNormalization.nfc).sorted { $0.utf8.lexicographicallyPrecedes($1.utf8) }
        }
    }

    private let inspector: TierInspector
    private let bus: (any CacheBus)?
    private let clock: any LeaseClock
    private let route: Route
    /// The name of this process in the entries that it writes.
    private let writer: String
    private var tier: any CacheTier { self.inspector.tier }
    private var namespace: String { self.inspector.namespace }

    /// Creates an editor of a cache.
    ///
    /// - Parameters:
    ///   - inspector: The cache.
    ///   - bus: The bus of the services; `nil` if they have none, and notice changes at their next look at the tier.
    ///   - clock: The clock of pauses; replace it in tests.
    package init(_ inspector: TierInspector, bus: (any CacheBus)?, clock: any LeaseClock = ContinuousClock()) {
        self.inspector = inspector
        self.bus = bus
        self.clock = clock
        let origin = UInt64.random(in: 1...UInt64.max)
        self.writer = ProcessIdentity.current(instance: origin).name
        self.route = Route(inspector, origin: origin)
    }

    // MARK: - Entries

    /// The result of a write.
    package struct Written: Sendable {
        /// The versions of the written entries, in order; `nil` for entries that were not written.
        package let versions: [UInt64?]
        /// The error of notifying services; `nil` when they were notified.
        package let untold: CacheError?
    }

    /// Writes values, and replaces existing ones.
    ///
    /// As ``put(_:as:onlyIfAbsent:)``, but throws when services were not notified.
    package func write(_ drafts: [Draft], as format: EntryFormat = EntryFormat()) async throws -> [UInt64?] {
        let written = try await self.put(drafts, as: format, onlyIfAbsent: false)
        if let untold = written.untold { throw Self.made(untold) }
        return written.versions
    }

    /// Writes values, and replaces existing ones.
    ///
    /// - Parameters:
    ///   - drafts: The values, with different keys; at most ``CacheLimits/maximumBatch``.
    ///   - format: The format of the entries.
    ///   - isOnlyIfAbsent: Whether to keep entries that services can still use.
    /// - Returns: The written versions, and whether services were notified.
    /// - Throws: ``CacheError``; any of the values may have been written or removed then.
    package func put(_ drafts: [Draft], as format: EntryFormat, onlyIfAbsent isOnlyIfAbsent: Bool) async throws
        -> Written
    {
        for draft in drafts { try draft.validate(in: self.namespace) }
        // Read first, so that invalidations from now on apply to the values.
        let generation = try await self.tier.read([], in: self.namespace).marks.current
        let holdOffs = try await self.holdOffs(of: drafts.map(\.key))
        var conditions: [TierWrite.Condition?] = drafts.map { _ in .always }
        if isOnlyIfAbsent {
            conditions = try await self.inspector.inspect(keys: drafts.map(\.key)).map { found in
                found.standing == nil || found.standing == .over ? .version(found.version) : nil
            }
        }
        let writes = try drafts.indices.compactMap { index in
            try conditions[index].map {
                try self.entry(of: drafts[index], as: format, generation: generation, holdOff: holdOffs[index], if: $0)
            }
        }
        var written: ArraySlice<UInt64?>
        do {
            written = try await self.make { try await $0.write(writes)[...] }
        } catch let error as CacheError where error.code == .tierRefused && !isOnlyIfAbsent {
            // A full tier can still remove the old values.
            _ = try? await self.remove(drafts.map(\.key))
            throw error
        }
        let versions = conditions.map { $0 == nil ? nil : written.popFirst() ?? nil }
        let untold = try await self.publish()
        await self.doUpkeep(for: drafts)
        return Written(versions: versions, untold: untold)
    }

    /// Returns what is left of the hold-off of each key.
    private func holdOffs(of keys: [String]) async throws -> [Duration?] {
        var holdOffs: [Duration?] = []
        for batch in keys.batches {
            holdOffs += try await self.tier.read(batch.map { self.inspector.box($0).name }, in: self.namespace).entries
                .map(\.holdOff)
        }
        return holdOffs
    }

    /// Does for written values what a service does in the background.
    private func doUpkeep(for drafts: [Draft]) async {
        let traits = self.tier.traits
        await traits.enforceSizeLimits()
        guard let trimmer = traits.servers.first?.trimmer else { return }
        // An entry without a TTL may end early, so that one command does not keep all tags for a month.
        let lifetimes = drafts.filter { !$0.tags.isEmpty || trimmer.trimmingEndsUntaggedEntries }.compactMap(
            \.timeToLive
        )
        guard let longest = lifetimes.max() else { return }
        _ = try? await TagRetention.agree(on: longest, for: self.namespace, in: trimmer)
    }

    private func entry(
        of draft: Draft,
        as format: EntryFormat,
        generation: UInt64,
        holdOff: Duration?,
        if condition: TierWrite.Condition
    )
        throws -> TierChange.Entry
    {
        let key = self.inspector.box(draft.key)
        let lifetime = Lifetime(draft.options, isNegative: false, now: 0)
        var metadata = EntryMetadata(lifetime, now: 0).holdingOff(for: holdOff, freshForAtMost: holdOff ?? .zero)
        if draft.timeToLive != nil { metadata.lifetime = .chosen }
        var envelope = metadata.envelope(
            codec: format.codec,
            shape: Envelope.Provenance.unknownShape,
            generation: generation
        )
        envelope.writer = self.writer
        envelope.tags = draft.ownTags
        envelope = try self.inspector.names?.concealing(envelope) ?? envelope
        let packed = try ValuePacking(schema: format.schema, encryption: format.encryption).pack(draft.value[...]) {
            envelope.context(for: key.name, in: self.namespace, form: $0)
        }
        (envelope.form, envelope.payload) = (packed.form, packed.bytes)
        let write = TierWrite(envelope, for: key.name, in: self.namespace, of: self.tier, if: condition)
        return TierChange.Entry(key: key, write: write)
    }

    /// Removes keys.
    ///
    /// Loads of them in progress are not stored.
    ///
    /// Needs two round trips.
    ///
    /// - Parameter keys: The keys, each once; at most ``CacheLimits/maximumBatch``.
    /// - Returns: The versions of the tombstones, in order.
    /// - Throws: ``CacheError``; any of the keys may have been removed then.
    @discardableResult
    package func remove(_ keys: [String]) async throws -> [UInt64] {
        // A write to the source may be under way, whose hold-off has to outlast the removal.
        let holdOffs = try await self.holdOffs(of: keys)
        var versions = keys.map { _ in UInt64.zero }
        for indices in Dictionary(grouping: keys.indices, by: { holdOffs[$0] != nil }).values {
            let removed = try await self.make { change in
                var change = change
                change.holdOff = indices.compactMap { holdOffs[$0] }.max().map(HoldOff.init(lasting:))
                return try await change.remove(indices.map { self.inspector.box(keys[$0]) })
            }
            for (index, version) in zip(indices, removed) { versions[index] = version }
        }
        try await self.tell()
        return versions
    }

    /// The result of removing a key.
    package struct Removal: Sendable {
        /// The key.
        package let key: String
        /// The version of the tombstone.
        package var version: UInt64 = 0
        /// Whether there was an entry just before the removal.
        package var wasThere = false

        /// Creates the result for a key that had no entry.
        package init(key: String) { self.key = key }

        /// The result for scripts.
        package var json: JSONValue {
            .object([
                "key": .string(self.key), "version": .integer(Int64(clamping: self.version)),
                "found": .bool(self.wasThere),
            ])
        }
    }

    /// Removes keys that a person has typed, in their own Unicode normalisation and in the one that caches use.
    ///
    /// A key without an entry is also removed with its UUIDs in the other case, which the result then names if it had one.
    ///
    /// - Parameter keys: The keys, each once.
    /// - Returns: The result for each key, in order.
    /// - Throws: ``CacheError``; any of the keys may have been removed then.
    package func remove(typed keys: [String]) async throws -> [Removal] {
        let removals = try await self.remove(normalizing: keys)
        let others = removals.map { $0.wasThere ? nil : TypedName.otherCase(of: $0.key) }
        let further = try await self.remove(normalizing: Array(Set(others.compactMap(\.self)).subtracting(keys)))
        let found = Dictionary(further.filter(\.wasThere).map { ($0.key, $0) }) { $1 }
        return zip(removals, others).map { removal, other in other.flatMap { found[$0] } ?? removal }
    }

    private func remove(normalizing keys: [String]) async throws -> [Removal] {
        // Swift compares strings by canonical equivalence, so both spellings share one result.
        var removals: [String: Removal] = [:]
        for names in keys.flatMap(UnicodeNormalization.forms).batches {
            let found = try await self.inspector.inspect(keys: names)
            for ((name, found), version) in zip(zip(names, found), try await self.remove(names)) {
                var removal = removals[name] ?? Removal(key: name)
                removal.version = max(removal.version, version)
                removal.wasThere = removal.wasThere || found.isThere
                removals[name] = removal
            }
        }
        return keys.compactMap { removals[$0] }
    }

    /// The result of expiring an entry.
    package enum Expiry: Sendable, Hashable {
        /// The key had no entry.
        ///
        /// Loads in progress are not stored.
        case absent
        /// The entry is stale.
        case stale(version: UInt64)
        /// The entry was removed, because its writer allowed no stale value.
        case removed(version: UInt64)
        /// The entry was removed, because its encryption or signature covers its times.
        case sealed(version: UInt64)
    }

    /// Expires an entry: the next read loads it, and returns the old value if the load fails and its writer allowed
    /// that.
    ///
    /// Needs three round trips, and two more for each change by others meanwhile.
    ///
    /// - Parameter key: The key.
    /// - Returns: The result.
    /// - Throws: ``CacheError``, also with code ``CacheError/Code/conflict``.
    package func expire(_ key: String) async throws -> Expiry {
        try await CacheLimits.pausesBetweenAttempts.untilWritten(on: self.clock) { () -> Expiry? in
            guard let found = try await self.inspector.inspect(keys: [key]).first else { return .absent }
            guard var envelope = found.valid else {
                // Bytes of other programs are kept. In all other cases a service may be loading the key.
                if case .unreadable = found.content { return .absent }
                try await self.remove([key])
                return .absent
            }
            guard !envelope.needsKeys else { return .sealed(version: try await self.remove([key]).first ?? 0) }
            guard let metadata = EntryMetadata(envelope).expired(at: found.age.nanoseconds)
            else {
                return .removed(version: try await self.remove([key]).first ?? 0)
            }
            // Only the times change.
            (envelope.freshFor, envelope.revalidateFor, envelope.keptFor) =
                (metadata.freshFor, metadata.revalidateFor, metadata.keptFor)
            let write = TierWrite(envelope, for: key, in: self.namespace, of: self.tier, if: .version(found.version))
            let versions = try await self.make {
                try await $0.write([.init(key: BoxedKey(named: key), write: write, isExpiry: true)])
            }
            guard case let version?? = versions.first else { return nil }
            try await self.tell()
            return .stale(version: version)
        }
    }

    // MARK: - Invalidation

    /// Invalidates a tag, a prefix or everything.
    ///
    /// Needs two round trips.
    ///
    /// - Parameter scope: The entries to invalidate.
    /// - Returns: The new generation.
    /// - Throws: ``CacheError``; the generation may have been set then.
    package func invalidate(_ scope: InvalidationScope) async throws -> UInt64 {
        let (generation, untold) = try await self.setGeneration(of: scope)
        if let untold { throw untold }
        return generation
    }

    /// Invalidates as ``invalidate(_:)`` does, and returns the error if only the services could not be notified.
    ///
    /// A UUID in a tag or a prefix stands for both its cases.
    package func setGeneration(of scope: InvalidationScope) async throws -> (UInt64, untold: CacheError?) {
        let scopes = [scope.otherCase, scope].compactMap(\.self)
        let generation = try await self.make { try await $0.invalidate(scopes) }
        let failure = try await self.publish()
        return (generation, failure.map(Self.made))
    }

    /// Goes straight to the tier, and keeps the messages until the editor sends them.
    private final class Route: TierRoute {
        let outbox: Mutex<BusOutbox>
        let namespace: String
        let names: HiddenNames?
        let dependents: TierDependents?
        private let tier: any CacheTier

        init(_ cache: TierInspector, origin: UInt64) {
            (self.tier, self.namespace) = (cache.tier, cache.namespace)
            self.names = cache.names
            self.dependents = TierDependents(
                of: cache.namespace,
                in: cache.tier,
                hidesNames: cache.names != nil,
                service: nil
            )
            var outbox = BusOutbox(origin: origin)
            outbox.keyspace = cache.tier.keyspace
            self.outbox = Mutex(outbox)
        }

        func send<Answer: Sendable>(_ kind: TierCall, call: @escaping TierCall.Body<Answer>) async throws -> Answer {
            try await call(self.tier)
        }

        func enqueue(_ change: BusMessage.Change, in namespace: String) {
            self.outbox.withLock { $0.add(change, in: namespace) }
        }
    }

    /// Changes the tier, and notifies services before it throws, because the tier may have the change.
    private func make<Result>(_ call: (TierChange) async throws -> Result) async throws -> Result {
        do {
            return try await call(TierChange(on: self.route))
        } catch {
            _ = try await self.publish()
            throw error
        }
    }

    /// Notifies services of the changes.
    ///
    /// Changes that cannot be sent are not sent later. Services notice the missing message number with the next
    /// message.
    private func tell() async throws {
        if let failure = try await self.publish() { throw Self.made(failure) }
    }

    /// The error for a change that was made without notifying services.
    private static func made(_ failure: CacheError) -> CacheError {
        CacheError(
            failure.code,
            "the change was made, but running services were not notified: \(failure.message)",
            underlying: UnpublishedChange(cause: failure)
        )
    }

    /// Sends the queued changes.
    ///
    /// - Returns: The error of the last message that could not be sent.
    private func publish() async throws -> CacheError? {
        var failure: CacheError?
        while let message = self.route.outbox.withLock({ $0.next() }) {
            do {
                try await self.bus?.publish(message.encoded)
            } catch let error as CacheError {
                failure = error
            }
        }
        return failure
    }
}

/// The cause of an error of a ``TierEditor`` that has made its change, and could not notify services.
private struct UnpublishedChange: Error {
    let cause: CacheError
}

extension CacheError {
    /// Whether a ``TierEditor`` has made its change, and only failed to notify services.
    package var isAfterChange: Bool { self.underlying is UnpublishedChange }
}
