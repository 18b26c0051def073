// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache
import HoldfastCore
package import HoldfastOperators
package import HoldfastSystem

/// Shows a cache entry, for people and for scripts.
package struct CacheEntryView: Sendable {
    /// The inspected entry.
    package let inspection: TierInspector.Inspection

    /// Names its compression.
    let formats: ValueFormats
    private let reader: StoredValueReader?

    /// Creates a view.
    ///
    /// - Parameters:
    ///   - inspection: The entry.
    ///   - formats: The formats that this program knows.
    ///   - reader: Reads its value; `nil` if the value is not shown.
    package init(_ inspection: TierInspector.Inspection, formats: ValueFormats, reader: StoredValueReader? = nil) {
        self.inspection = inspection
        self.formats = formats
        self.reader = reader
    }

    /// The state in one word: `fresh`, `revalidating`, `stale`, `over`, `not-found` (known not to exist),
    /// `invalidated`, `unreadable`, `removed` or `absent`.
    package var state: String {
        switch self.inspection.content {
        case .nothing: "absent"
        case .tombstone: "removed"
        case .unreadable: "unreadable"
        case .entry(_, .some): "invalidated"
        case .entry(let envelope, nil):
            envelope.isNotFound ? "not-found" : self.inspection.standing?.rawValue ?? "over"
        }
    }

    /// The envelope, even if the entry is not valid.
    package var envelope: Envelope? { self.inspection.envelope }

    /// The entity tag; `nil` also if it is encrypted.
    var entityTag: String? { HiddenNames.secretID(of: self.inspection.key) == nil ? self.envelope?.entityTag : nil }

    /// The name of the codec that encoded the value.
    package var codec: String? {
        self.envelope.map { ValueCodec.name(of: $0.codec) }
    }

    /// The bytes that the codec made, or why they cannot be read; `nil` if there is no value or no reader.
    package var bytes: Result<ArraySlice<UInt8>, ValueRejection>? {
        guard let envelope = self.envelope, !envelope.isNotFound, let reader else { return nil }
        return Result { () throws(ValueRejection) in try reader.bytes(of: envelope, for: self.inspection.key) }
    }

    /// The value as JSON, if its codec has such a form.
    package var value: JSONText? {
        guard let envelope = self.envelope, case .success(let bytes)? = self.bytes else { return nil }
        return self.formats.json(bytes, envelope.codec)
    }

    /// How long the entry is still fresh, negative if it is stale; `nil` if it has no limit or there is no entry.
    package var freshFor: Duration? { self.envelope.flatMap { self.left(of: $0.freshFor) } }

    /// How long the entry exists; every tier limits this.
    package var keptFor: Duration? {
        self.envelope.flatMap { self.left(of: min($0.keptFor, CacheLimits.longestLife.nanoseconds)) }
    }

    private func left(of length: Int64) -> Duration? {
        length == .max ? nil : .nanoseconds(length) - self.inspection.age
    }

    // MARK: - In a list

    /// An empty table of entries.
    package static var table: TextTable {
        TextTable([
            ("KEY", .left), ("STATE", .left), ("SIZE", .right), ("AGE", .right), ("TTL LEFT", .right),
            ("VERSION", .right), ("TAGS", .left),
        ])
    }

    /// The entry as a row.
    package var row: [String] {
        [
            self.inspection.key,
            self.state,
            self.envelope.map { String($0.payload.count) } ?? "-",
            self.inspection.version == 0 ? "-" : DurationText.short(self.inspection.age),
            self.envelope == nil ? "-" : self.freshFor.map(DurationText.short) ?? "no end",
            self.inspection.version == 0 ? "-" : String(self.inspection.version),
            self.envelope?.tags.joined(separator: ",") ?? "",
        ]
    }

    /// The entry as JSON.
    ///
    /// - Parameter includesValue: Whether to add the value.
    /// - Returns: An object.
    package func json(includesValue: Bool = false) -> JSONValue {
        let envelope = self.envelope
        var members: JSONObject = [
            "key": .string(self.inspection.key),
            "state": .string(self.state),
            "version": self.inspection.version == 0 ? .null : .integer(Int64(clamping: self.inspection.version)),
            "age_s": self.inspection.version == 0 ? .null : Self.seconds(self.inspection.age),
            "ttl_left_s": Self.seconds(self.freshFor),
            "kept_left_s": Self.seconds(self.keptFor),
            "tags": .array((envelope?.tags ?? []).map(JSONValue.string)),
            "size": envelope.map { .integer(Int64($0.payload.count)) } ?? .null,
            "codec": .optional(self.codec),
            "compression": .optional(
                envelope?.form.flatMap {
                    $0.compression == 0 ? nil : self.formats.name(ofCompression: $0.compression)
                }
            ),
            "decoded_size": envelope.map { .integer(Int64($0.form?.decodedSize ?? $0.payload.count)) } ?? .null,
            "encryption_key": .optional(envelope?.form?.keyID.map(SealedValue.text)),
            "entity_tag": .optional(self.entityTag),
            "writer": .optional(envelope.flatMap { $0.writer.isEmpty ? nil : $0.writer }),
            "schema_version": envelope.map { .integer(Int64($0.schema)) } ?? .null,
        ]
        if includesValue { members["value"] = self.value.map(JSONValue.json) ?? .null }
        return .object(members)
    }

    static func seconds(_ duration: Duration?) -> JSONValue {
        duration.map { .decimal($0.inSeconds, places: 3) } ?? .null
    }

    // MARK: - In words

    /// Describes the scope of an invalidation.
    package static func words(_ scope: InvalidationScope) -> String {
        switch scope {
        case .all: "everything"
        case .prefix(let prefix): "the prefix '\(TerminalText.escaped(prefix))'"
        case .tag(let tag): "the tag '\(TerminalText.escaped(tag))'"
        }
    }

    /// The reason why there is no usable value, as the end of a sentence that begins with the key; `nil` if there is
    /// one.
    package var absence: String? {
        switch self.inspection.content {
        case .nothing: "is not in the cache"
        case .tombstone: "was removed \(DurationText.short(self.inspection.age)) ago"
        case .unreadable(.foreign): "has a format that this version cannot read"
        case .unreadable(.damaged): "is damaged, or was written for another key"
        case .unreadable(.tooLarge): "exceeds the size limit of all services"
        case .entry(_, .some(let invalidation)) where invalidation.isDamage:
            switch invalidation.scope {
            case .tag:
                "is invalid because the generation of \(Self.words(invalidation.scope)) is damaged; invalidate the tag to repair it"
            case .all, .prefix:
                "is invalid because the generations of the cache are damaged; any invalidation repairs them"
            }
        case .entry(_, let invalidation?): "is invalid because \(Self.words(invalidation.scope)) was invalidated"
        case .entry(let envelope, nil):
            envelope.isNotFound
                ? "did not exist when it was loaded \(DurationText.short(self.inspection.age)) ago"
                : self.inspection.standing == .over ? "has expired" : nil
        }
    }
}
