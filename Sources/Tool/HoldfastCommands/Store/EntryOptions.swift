// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import HoldfastCache
import HoldfastConsole
import HoldfastOperators
import HoldfastRedisCache
import HoldfastSystem
import HoldfastViews

/// The options that repeat the settings of the services of a cache, and their comparison with its entries.
struct EntryOptions: ParsableArguments {
    @OptionGroup var keys: KeyOptions
    @Flag(name: .long, help: "The services have no keys, whatever the entries and $HOLDFAST_CACHE_KEYS say.")
    var unencrypted = false
    @Option(name: .long, help: ArgumentHelp("The codec of the services (default: json).", valueName: "name"))
    var codec: ValueCodec?
    @Option(name: .long, help: ArgumentHelp("The schemaVersion of the services (default: 0).", valueName: "n"))
    var schemaVersion: UInt32?

    /// How long to look for entries of the cache on a server with many other keys.
    static let searchTime: Duration = .seconds(3)

    func validate() throws {
        if self.unencrypted, self.keys.keyFile != nil {
            throw ValidationError("--unencrypted cannot be combined with --key-file")
        }
    }

    /// The codec in which values are written.
    ///
    /// - Throws: ``CommandFailure`` if this program cannot write it.
    func writtenCodec() throws -> ValueCodec {
        let codec = self.codec ?? .json
        guard ValueCodec.writable.contains(codec) else {
            let names = ValueCodec.writable.map { "\($0)" }.joined(separator: ", ")
            throw Self.refusal("this program cannot write values of the codec \(codec), only of \(names)")
        }
        return codec
    }

    /// Returns the inspector that gives new entries the names that services give them.
    func namingNewEntries(in inspector: TierInspector) async throws -> TierInspector {
        guard !self.unencrypted else { return inspector }
        return try await inspector.naming(with: self.keys.namingKeys(), isExpected: true, key: nil)
    }

    /// Chooses the format of new entries, after a look at those that they replace and at a few others.
    ///
    /// A setting that differs from the entries is refused, unless an option names it; then a message says so.
    ///
    /// - Parameters:
    ///   - keys: The keys that are written first, at most `CacheLimits.maximumBatch`.
    ///   - inspector: The cache.
    /// - Returns: The format.
    /// - Throws: ``CommandFailure`` if the services would probably not use the entries, or `CacheError`.
    func format(for keys: [String], in inspector: TierInspector) async throws -> EntryFormat {
        let own = try await inspector.inspect(keys: keys).filter { $0.envelope != nil }
        let deadline = ContinuousClock.now + (own.isEmpty ? Self.searchTime : .zero)
        let others = try? await inspector.sample(until: deadline)
        let all = own + (others ?? [])
        // Invalid entries can be from before a change of the settings, so they count only if there are no others.
        let valid = all.filter { $0.valid != nil }
        let entries = (valid.isEmpty ? all : valid).compactMap(\.envelope)

        var format = EntryFormat()
        format.codec = try self.writtenCodec().rawValue
        format.schema = self.schemaVersion ?? 0
        // The variable serves all caches, also those without keys.
        let hasKeys = self.keys.keyFile != nil || inspector.names != nil
        if !self.unencrypted, hasKeys || entries.isEmpty || entries.contains(where: \.needsKeys) {
            format.encryption = try self.keys.encryption()
        }
        for difference in try self.check(format, against: entries) {
            Output.note("\(difference); services with these settings do not use the new values")
        }
        try Self.check(format.encryption, opens: valid, in: inspector.namespace)
        guard entries.isEmpty else { return format }
        if others == nil {
            Output.note("no entry of the cache could be found to compare the codec, schema version and encryption with")
        } else if let redis = inspector.tier as? RedisCacheTier,
            (try? await redis.hasPythonCache(inspector.namespace, until: deadline)) == true
        {
            Output.note("a cache of this name is shared with Python; it has other keys, and does not get these values")
        }
        if format.encryption != nil, self.keys.keyFile == nil {
            Output.note("values are encrypted with $HOLDFAST_CACHE_KEYS; use --unencrypted for services without keys")
        }
        return format
    }

    /// Compares a format with entries.
    ///
    /// - Returns: The differences that options have asked for.
    /// - Throws: ``CommandFailure`` for any other difference.
    @discardableResult
    func check(_ format: EntryFormat, against entries: [Envelope]) throws -> [String] {
        var asked: [String] = []
        func differs(_ fact: String, isAsked: Bool, advice: String) throws {
            guard isAsked else { throw Self.refusal("entries of this cache \(fact); \(advice)") }
            asked.append("entries of this cache \(fact)")
        }
        if format.encryption == nil, entries.contains(where: \.needsKeys) {
            let advice = "use --key-file, or --unencrypted to store values in clear"
            try differs("are encrypted or signed", isAsked: self.unencrypted, advice: advice)
        } else if format.encryption != nil, !entries.isEmpty, !entries.contains(where: \.needsKeys) {
            try differs("are not encrypted", isAsked: true, advice: "")
        }
        if let other = entries.first(where: { $0.codec != format.codec })?.codec {
            let name = ValueCodec.name(of: other)
            let advice =
                ValueCodec.writable.contains { $0.rawValue == other }
                ? "use --codec \(name)" : "this program cannot write it; `holdfast cache rm` makes services load a key"
            try differs("have another codec (\(name))", isAsked: self.codec != nil, advice: advice)
        }
        if let other = entries.map(\.schema).first(where: { $0 != format.schema }) {
            let advice = "use --schema-version \(other) if the value has that version"
            try differs("have the schema version \(other)", isAsked: self.schemaVersion != nil, advice: advice)
        }
        return asked
    }

    /// Refuses keys that open none of the entries that need keys: they are those of another cache.
    private static func check(
        _ encryption: (any CacheEncryption)?,
        opens entries: [TierInspector.Inspection],
        in namespace: String
    ) throws {
        let sealed = entries.filter { $0.envelope?.needsKeys == true }
        guard encryption != nil, !sealed.isEmpty else { return }
        let reader = StoredValueReader(namespace: namespace, encryption: encryption)
        if sealed.contains(where: { reader.keyProblem(of: $0) == nil }) { return }
        throw Self.refusal(
            "the keys do not open the encrypted or signed entries of this cache; use the key file of its services, or "
                + "invalidate the cache if they have new keys"
        )
    }

    private static func refusal(_ message: String) -> CommandFailure {
        CommandFailure(ExitStatus.configuration, message: message)
    }

    /// What the options say about the services.
    var expected: EntrySettings {
        var settings = EntrySettings()
        (settings.codec, settings.schemaVersion) = (self.codec, self.schemaVersion)
        (settings.isUnencrypted, settings.isEncrypted) = (self.unencrypted, self.keys.keyFile != nil)
        return settings
    }
}
