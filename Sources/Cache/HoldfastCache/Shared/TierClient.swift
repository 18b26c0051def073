// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastSystem
import Synchronization

/// The access of one cache to its shared tier and bus.
final class TierClient: Sendable {
    /// The name of the cache, which is also its namespace in the tier.
    let namespace: String
    let tier: TierWithBreaker
    /// Notifies other processes; `nil` without a bus.
    let bus: BusPort?
    /// Repeats removals that failed.
    let recovery: InvalidationRecovery
    /// The shared caches whose entries are made of those of this one; `nil` if the tier can keep no record of them.
    let dependents: TierDependents?
    let followed = FollowedTables()
    /// Whether the keys of the tier belong to a program in another language too.
    let hasForeignKeys: Bool
    /// The options of the cache.
    private let options: CacheOptions
    private let codec: BoxedCodec
    let packing: ValuePacking
    /// The names of keys and tags outside of the process; `nil` unless the cache encrypts.
    let names: HiddenNames?
    let foreignEntries: ForeignEntries?
    /// The maximum size of a value in the tier, in bytes.
    let maximumValue: Int
    /// The name of this process in the entries that it writes.
    let writer: String
    /// The lease of the lock under which a key is loaded.
    let loadLease: Duration
    /// The lock service that guards the loads; `nil` if the tier does, or nothing.
    let loadLocks: LocksWithBreaker?
    /// Whether the tier or a lock service lets one process load a key for all.
    let hasLoadGuard: Bool
    /// The hold-off that follows each removal; `nil` unless writes wait for the source.
    let holdOff: HoldOff?
    let clock: CacheClock
    /// The key with a text.
    let keyNamed: @Sendable (String) -> BoxedKey?
    /// The group in statistics of the key with a name; see ``CacheConfiguration/group``.
    let group: @Sendable (String) -> String?
    let watches = KeyWatches()
    /// The changes that other processes have reported, which a replica must have.
    let remoteChanges = RecentChanges()
    /// Finds the invalidations whose messages were lost.
    let missed = MissedInvalidations()
    /// The changes of tables that the tier may lack.
    let feeds: FeedBacklogs
    /// What the last comparison of memory with the tier has established.
    let checkpoint = Mutex(MemoryCheck.Checkpoint())
    /// Frees the tier of old invalidations; `nil` if the tier has a limit of its own.
    let retention: TagRetention?
    /// Measures calls of the tier and waits for locks.
    let meter: LayerMeter

    init<Key: CacheKey, Value>(
        _ name: String,
        configuration: CacheConfiguration<Key, Value>,
        codec: some CacheCodec<Value>,
        tier: TierWithBreaker,
        service: CacheService
    ) throws(CacheError) {
        let names = try configuration.hiddenNames(in: name)
        let tier = tier.forCache(name, watchedIn: service.tasks)
        self.names = names
        self.options = configuration.options
        self.hasForeignKeys = tier.traits.servers.contains(where: \.hasForeignKeys)
        self.dependents = TierDependents(of: name, in: tier.tier, hidesNames: names != nil, service: service)
        self.foreignEntries = names.map { _ in ForeignEntries() }
        (self.namespace, self.tier, self.bus, self.writer) = (name, tier, service.bus, service.name)
        self.retention = TagRetention(of: name, configuration: configuration, in: service)
        self.clock = service.clock
        let canClaim = service.claims?.canClaim == true
        self.loadLocks = configuration.guardsLoadsWithLocks || !canClaim ? service.locks : nil
        self.hasLoadGuard = canClaim || self.loadLocks != nil
        if configuration.writing?.waitsForSource == true {
            self.holdOff = HoldOff(loadLease: configuration.loadLease, codec: codec.id)
        } else {
            self.holdOff = nil
        }
        let parts = InvalidationRecovery.Parts(
            retention: self.retention,
            holdOff: self.holdOff,
            names: names,
            foreignEntries: self.foreignEntries,
            dependents: self.dependents
        )
        self.recovery = InvalidationRecovery(name, tier: tier, parts: parts, service: service)
        self.codec = BoxedCodec(codec, validation: configuration.validation)
        self.packing = ValuePacking(configuration)
        self.feeds = FeedBacklogs(clock: service.clock)
        (self.maximumValue, self.loadLease) = (configuration.maximumSharedValue, configuration.loadLease)
        self.keyNamed = { text in Key(cacheKey: text).map { BoxedKey($0, hash: BoxedKey.hash(of: $0)) } }
        let group = names == nil ? configuration.group : nil
        self.group = { name in group.flatMap { Key(cacheKey: name).map($0) } }
        self.meter = LayerMeter(cache: name, clock: service.clock, observer: service.observer)
    }

    /// The result of a read of one key.
    enum Finding: Sendable {
        /// A valid entry.
        indirect case found(TierValue)
        /// No entry, or an invalid one.
        case nothing(KeyState)
        /// Bytes that are not an entry of this cache, or one of another version of the program.
        case unreadable(KeyState)
        /// The tier is down, or the server of this key.
        case unavailable(any Error)

        /// The condition of a later write; `nil` when the tier is down.
        var keyState: KeyState? {
            switch self {
            case .found(let value): value.keyState
            case .nothing(let keyState), .unreadable(let keyState): keyState
            case .unavailable: nil
            }
        }
    }

    /// Whether a load or an update may write over what it has read; see ``InteropCodec``.
    func mayReplace(_ lookup: Finding) -> Bool {
        if case .unreadable = lookup { !self.codec.isInterop } else { true }
    }

    /// Calls the tier, and measures the duration.
    ///
    /// - Throws: As ``TierWithBreaker/request(_:by:call:)``. Calls that the circuit breaker rejects are not measured.
    func request<Answer: Sendable>(
        _ kind: TierCall,
        about names: @autoclosure () -> [String] = [],
        by budget: TimeoutBudget? = nil,
        call: @escaping @Sendable (any CacheTier) async throws -> Answer
    ) async throws -> Answer {
        let span = self.begin(.tier, of: names())
        defer { span?.end() }
        return try await self.tier.request(kind, by: budget) { tier in
            try await self.meter.measure(kind == .read ? .tierRead : .tierWrite) { try await call(tier) }
        }
    }

    /// Reads the entry of a key.
    ///
    /// Needs one round trip, and one more for an entry with tags.
    ///
    /// - Parameters:
    ///   - name: The name of the key.
    ///   - budget: The timeout budget of the load that reads; `nil` for other callers.
    ///   - mayUseReplica: Whether a fresh entry may come from a replica.
    /// - Returns: The entry.
    func lookUp(_ name: String, by budget: TimeoutBudget? = nil, mayUseReplica: Bool = false) async -> Finding {
        await self.lookUp([name], by: budget, mayUseReplica: mayUseReplica).first ?? .nothing(.empty)
    }

    /// Reads the entries of several keys.
    ///
    /// Needs one round trip for each ``CacheLimits/maximumBatch`` keys, and one more where entries have tags.
    ///
    /// - Parameters:
    ///   - names: The names of the keys.
    ///   - purpose: Why they are read.
    ///   - budget: The timeout budget of the load that reads; `nil` for other callers.
    ///   - mayUseReplica: Whether fresh entries may come from a replica.
    /// - Returns: An entry for each key, in order.
    func lookUp(
        _ names: [String],
        for purpose: TierReadPurpose = .lookup,
        by budget: TimeoutBudget? = nil,
        mayUseReplica: Bool = false
    ) async -> [Finding] {
        // Otherwise a start would load all that the tier has.
        await self.feeds.expected.wait(atMost: self.tier.timeout, on: self.clock.sleeper)
        var lookups: [Finding] = []
        for batch in names.batches {
            do {
                if mayUseReplica, let found = try await self.lookUpOnReplicas(batch, for: purpose, by: budget) {
                    lookups += found
                    continue
                }
                lookups += try await self.tier.tier.retryingOnFailover {
                    try await self.lookUpOnce(batch, for: purpose, budget: budget)
                }
            } catch {
                lookups += batch.map { _ in .unavailable(error) }
            }
        }
        return lookups
    }

    private func lookUpOnce(_ names: [String], for purpose: TierReadPurpose, budget: TimeoutBudget?) async throws
        -> [Finding]
    {
        let context = self.beginRead(for: purpose, by: budget)
        let reading = try await self.read(names, for: purpose, by: budget)
        return try await self.lookups(of: names, in: reading, context: context)
    }

    /// What the entries of a read are judged by.
    struct ReadContext {
        /// What the tier lacked before the read; it may have got some of that since.
        let pending: OutstandingInvalidations
        let backlogs: FeedBacklogs.Snapshot
        let oldestUsableGeneration: UInt64?
        let budget: TimeoutBudget?
        /// Whether no further read follows, so that unreadable entries are counted.
        var isFinal = true
    }

    func beginRead(for purpose: TierReadPurpose, by budget: TimeoutBudget?) -> ReadContext {
        // First, because a feed passes its backlog on to the recovery.
        let backlogs = self.feeds.snapshot
        return ReadContext(
            pending: self.recovery.pending,
            backlogs: backlogs,
            oldestUsableGeneration: purpose.oldestUsableGeneration,
            budget: budget
        )
    }

    /// Reads entries as the tier has them, in one round trip.
    func read(_ names: [String], for purpose: TierReadPurpose = .lookup, by budget: TimeoutBudget? = nil) async throws
        -> TierReading
    {
        var generation: UInt64?
        defer { self.missed.noteRead(of: generation) }
        let reading = try await self.request(.read, about: names, by: budget) { tier in
            purpose.claimant?.willRequest(names)
            let reading = try await tier.read(names, in: self.namespace, for: purpose)
            for key in names { purpose.claimant?.note(reading.claims[key], for: key) }
            return reading
        }
        generation = reading.marks.current
        return reading
    }

    /// Judges and decodes what was read.
    func lookups(of names: [String], in reading: TierReading, context: ReadContext) async throws -> [Finding] {
        let verdicts = try await reading.verdicts(
            on: names,
            in: self.known,
            pending: context.pending
        ) { tags in
            try await self.request(.read, about: names, by: context.budget) {
                try await $0.marks(of: tags, in: self.namespace)
            }
        }
        let isComplete = context.pending.count == 0 && !context.backlogs.hasUndelivered
        return verdicts.indices.map { index in
            if let outage = reading.outages[index] { return .unavailable(outage) }
            let name = names[index]
            let entry = reading.entries[index]
            let keyState = KeyState(
                version: entry.version,
                generation: reading.marks.current,
                coversEarlierInvalidations: isComplete && reading.marks.current > 0,
                holdOffEnd: self.holdOffEnd(of: entry, for: name, opened: verdicts[index].envelope)
            )
            do throws(EntryRejection) {
                let verdict = verdicts[index].asOf(context.oldestUsableGeneration)
                guard let decoded = try self.decode(verdict, for: name), let stored = verdict.valid,
                    let envelope = try self.revealing(stored, for: name, unless: context.pending),
                    !context.backlogs.hides(envelope, age: entry.age)
                else { return .nothing(keyState) }
                return .found(
                    TierValue(
                        content: decoded.content,
                        encoded: decoded.bytes,
                        metadata: self.metadata(of: envelope, isNegative: decoded.content.isNegative),
                        age: entry.age.nanoseconds,
                        keyState: keyState,
                        generation: envelope.generation,
                        isInvalidated: verdicts[index].valid == nil
                    )
                )
            } catch {
                if context.isFinal { self.meter.reject(error, group: self.group(name)) }
                return .unreadable(keyState)
            }
        }
    }

    /// Returns the metadata of an entry as this cache uses it; a program in another language chooses its own lifetimes.
    func metadata(of envelope: Envelope, isNegative: Bool) -> EntryMetadata {
        guard !self.hasForeignKeys else { return EntryMetadata(envelope) }
        return EntryMetadata(envelope, isNegative: isNegative, in: self.options)
    }

    /// The tags of the cache, which an entry of a command or of an earlier release follows without having them.
    ///
    /// A tier that is shared with another program finds entries only by their own tags.
    private var tagsOfCache: [String] {
        self.hasForeignKeys || self.options.tags.isEmpty ? [] : Array(self.options.tags)
    }

    /// What the entries of the tier are judged by.
    var known: KnownCache {
        KnownCache(self.namespace, limit: self.maximumValue, tags: self.storedNames(of: self.tagsOfCache))
    }

    /// Returns an entry with all its tags in clear; `nil` if the invalidation of a hidden one has not reached the tier.
    private func revealing(_ stored: Envelope, for name: String, unless pending: OutstandingInvalidations)
        throws(EntryRejection) -> Envelope?
    {
        var envelope = try self.names?.revealing(stored) ?? stored
        envelope.tags += self.tagsOfCache.filter { !envelope.tags.contains($0) }
        guard self.names != nil else { return envelope }
        return pending.unreached.contains { $0.scope(covering: name, tags: envelope.tags) != nil } ? nil : envelope
    }

    /// Returns the names in the tier of tags.
    func storedNames(of tags: [String]) -> [String] { tags.map { self.names?.names(ofTag: $0)[0] ?? $0 } }

    /// The content of a valid entry; `nil` if there is none.
    func content(_ verdict: EntryVerdict, for name: String) throws(EntryRejection) -> BoxedContent? {
        try self.decode(verdict, for: name)?.content
    }

    private struct Decoded {
        let content: BoxedContent
        let bytes: ArraySlice<UInt8>?
    }

    private func decode(_ verdict: EntryVerdict, for name: String) throws(EntryRejection) -> Decoded? {
        if case .unreadable(let fault) = verdict { throw EntryRejection(fault) }
        if let codec = verdict.envelope?.codec, codec != self.codec.id { throw EntryRejection(codec: "id \(codec)") }
        guard let envelope = verdict.valid else { return nil }
        let schema = envelope.form?.schema ?? 0
        if let shape = envelope.provenance?.shape, !envelope.isNotFound, self.packing.reads(schema: schema),
            !self.packing.reads(shape: shape, ofSchema: schema, as: self.codec.shape)
        {
            throw .otherShape
        }
        do throws(ValueRejection) { return try self.decode(envelope, for: name) } catch {
            throw EntryRejection(error, of: envelope)
        }
    }

    /// Decrypts, decompresses, decodes and validates the value of an entry.
    private func decode(_ envelope: Envelope, for name: String) throws(ValueRejection) -> Decoded {
        let span = self.begin(.codec, of: [name])
        defer { span?.end() }
        let packing = self.packing.accepting(envelope, for: name, in: self.namespace)
        let bytes = try packing.unpack(envelope.payload, form: envelope.form, limit: self.maximumValue) {
            envelope.context(for: name, in: self.namespace, form: $0)
        }
        if let keyID = envelope.form?.keyID { self.meter.countRead(encryptedBy: keyID) }
        guard !envelope.isNotFound else { return Decoded(content: .notFound, bytes: nil) }
        return Decoded(content: try self.codec.decode(bytes), bytes: bytes)
    }

    /// Encodes a value; `nil` if there is none.
    ///
    /// The renewal of an unchanged value keeps its bytes.
    ///
    /// - Throws: When the value cannot be encoded.
    func encode(_ content: BoxedContent, renewing present: TierValue? = nil) throws -> ArraySlice<UInt8>? {
        guard content.hasValue else { return nil }
        let encoded = try self.codec.encode(content)
        guard let present, present.content.hasValue, try self.codec.encode(present.content) == encoded else {
            return encoded[...]
        }
        return present.encoded
    }

    /// Returns the write of a value, or of its absence; `nil` if it is too large to be shared.
    ///
    /// - Throws: When the value cannot be encoded or encrypted.
    func write(
        encoded encode: @autoclosure () throws -> ArraySlice<UInt8>?,
        for name: String,
        metadata: EntryMetadata,
        generation: UInt64,
        if condition: TierWrite.Condition
    ) throws -> TierWrite? {
        let span = self.begin(.codec, of: [name])
        defer { span?.end() }
        let encoded = try encode()
        var envelope = metadata.envelope(codec: self.codec.id, shape: self.codec.shape, generation: generation)
        envelope.writer = self.writer
        envelope.payload = encoded ?? []
        envelope.isNotFound = encoded == nil
        guard envelope.payload.count <= self.maximumValue else { return nil }
        // Every process must understand a removal.
        if envelope.isTombstone {
            if self.names != nil { envelope.dropLabels() }
        } else {
            envelope = try self.names?.concealing(envelope) ?? envelope
            let packed = try self.packing.pack(envelope.payload) {
                envelope.context(for: name, in: self.namespace, form: $0)
            }
            (envelope.form, envelope.payload) = (packed.form, packed.bytes)
            if let encryption = self.packing.encryption, packed.form?.keyID == nil {
                // Without a signature, the entry is still of use to the processes of this step.
                try? envelope.sign(for: name, in: self.namespace, with: encryption)
            }
        }
        self.retention?.noteWrite(of: metadata)
        return TierWrite(envelope, for: name, in: self.namespace, of: self.tier.tier, if: condition)
    }

    /// A removal on the condition that the entry has not changed, as a write.
    ///
    /// Removals of a tier have no conditions.
    ///
    /// It rejects late writes like a tombstone.
    func removal(of name: String, at keyState: KeyState) -> TierWrite {
        var envelope = Envelope.tombstone(codec: self.codec.id)
        envelope.generation = keyState.generation
        envelope.writer = self.writer
        envelope.holdOff = keyState.holdOff(at: self.clock.now)?.nanoseconds ?? 0
        return TierWrite(tombstone: envelope, for: name, in: self.namespace, if: .version(keyState.version))
    }

    /// The label of the locks under which keys are loaded.
    static let lockLabel = "cache fill"
    /// The label of the locks under which keys are written to the source.
    static let writeLabel = "cache write"

    /// Returns the options of a lock under which a key is loaded, or written to the source.
    func lockOptions(label: String) -> LockOptions {
        var options = LockOptions(lease: self.loadLease, label: label)
        options.belongsToCache = true
        return options
    }
}

extension TierClient: TierRoute {
    func send<Answer: Sendable>(_ kind: TierCall, call: @escaping TierCall.Body<Answer>) async throws -> Answer {
        try await self.request(kind, call: call)
    }

    func enqueue(_ change: BusMessage.Change, in namespace: String) { self.bus?.publish(change, in: namespace) }
}
