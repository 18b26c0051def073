// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache
package import HoldfastOperators
import HoldfastSystem

/// What an operator knows of the settings of the services of a cache, to find out whether they reject an entry.
package struct EntrySettings: Sendable {
    /// The codec; `nil` if unknown.
    package var codec: ValueCodec?
    /// The schema version; `nil` if unknown.
    package var schemaVersion: UInt32?
    /// Whether the services are known to have keys.
    package var isEncrypted = false
    /// Whether the services are known to have no keys.
    package var isUnencrypted = false

    /// Creates settings of which nothing is known.
    package init() {}

    /// Finds out why services reject a valid entry, from these settings or else from a few other entries.
    ///
    /// - Parameters:
    ///   - found: The entry.
    ///   - inspector: The cache.
    ///   - reader: Has the keys of the services.
    ///   - deadline: When to stop looking for other entries.
    /// - Returns: The reason; `nil` if none is known.
    package func rejection(
        of found: TierInspector.Inspection,
        in inspector: TierInspector,
        reader: StoredValueReader,
        until deadline: ContinuousClock.Instant
    ) async -> EntryExplanation.Rejection? {
        guard found.valid != nil else { return nil }
        if let cause = self.rejection(of: found, among: [], reader: reader) {
            return EntryExplanation.Rejection(cause: cause, isInferred: false)
        }
        let others = try? await inspector.sample(besides: found.key, until: deadline)
        return self.rejection(of: found, among: others?.compactMap(\.valid) ?? [], reader: reader).map {
            EntryExplanation.Rejection(cause: $0, isInferred: true)
        }
    }

    /// Why services reject an entry.
    ///
    /// - Parameters:
    ///   - found: The entry.
    ///   - others: Other valid entries. What they all have in common stands in for settings that are not known.
    ///   - reader: Has the keys of the services.
    /// - Returns: The reason; `nil` if none is known.
    private func rejection(of found: TierInspector.Inspection, among others: [Envelope], reader: StoredValueReader)
        -> EntryRejection?
    {
        guard let envelope = found.valid else { return nil }
        func common<Value: Hashable>(_ path: KeyPath<Envelope, Value>) -> Value? {
            let values = Set(others.map { $0[keyPath: path] })
            return values.count == 1 ? values.first : nil
        }
        if envelope.codec != self.codec?.rawValue ?? common(\.codec) ?? envelope.codec {
            return EntryRejection(codec: ValueCodec.name(of: envelope.codec))
        }
        if envelope.schema != self.schemaVersion ?? common(\.schema) ?? envelope.schema {
            return EntryRejection(.schema, of: envelope)
        }
        let isEncrypted = envelope.form?.keyID != nil
        if self.isUnencrypted, isEncrypted { return EntryRejection(.unknownKey, of: envelope) }
        let needsKeys = self.isEncrypted || others.contains { $0.form?.keyID != nil }
        if !self.isUnencrypted, isEncrypted || needsKeys {
            let problem = reader.hasKeys ? reader.keyProblem(of: found) : envelope.needsKeys ? nil : .notEncrypted
            if let problem { return EntryRejection(problem, of: envelope) }
        }
        guard envelope.codec == ValueCodec.json.rawValue,
            !envelope.isNotFound, let bytes = try? reader.bytes(of: envelope, for: found.key), JSONText(bytes) == nil
        else { return nil }
        return EntryRejection(.undecodable, of: envelope)
    }
}

extension Envelope {
    /// The schema version.
    package var schema: UInt32 { self.form?.schema ?? 0 }
}
