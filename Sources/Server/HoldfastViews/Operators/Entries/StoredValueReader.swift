// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache
package import HoldfastOperators
package import HoldfastSystem

/// The codecs of this library, with their ids.
package enum ValueCodec: UInt8, CaseIterable, Sendable {
    case json = 1
    case http = 2
    case messagepack = 3
    case protobuf = 4
    case pickle = 5
    case plist = 6
    case yaml = 7
    case python = 8

    /// The name of the codec with an id.
    package static func name(of id: UInt8) -> String { ValueCodec(rawValue: id).map { "\($0)" } ?? "codec \(id)" }
}

/// The formats in which a program can show values; all but JSON are in modules above this one.
package struct ValueFormats: Sendable {
    /// The compressions without dictionaries.
    package var compressions: [any CacheCompression] = []
    /// Returns the compression with the dictionaries of a cache.
    package var trained: @Sendable (_ cache: String, any CacheTier) async -> (any CacheCompression)? = { _, _ in nil }
    /// Returns a value as JSON; `nil` if its codec has no form that is known without its type.
    package var json: @Sendable (ArraySlice<UInt8>, _ codec: UInt8) -> JSONText? = {
        $1 == ValueCodec.json.rawValue ? JSONText($0) : nil
    }

    /// Creates the formats of a program that knows only JSON.
    package init() {}

    /// The name of a compression.
    func name(ofCompression id: UInt8) -> String {
        self.compressions.first { $0.id == id }?.name ?? "compression \(id)"
    }
}

/// Decrypts and decompresses the values of a cache for people, without knowing their types.
package struct StoredValueReader: Sendable {
    private let namespace: String
    private let encryption: (any CacheEncryption)?
    private let packing: ValuePacking

    /// Creates a reader.
    ///
    /// - Parameters:
    ///   - namespace: The name of the cache.
    ///   - formats: The formats that this program knows.
    ///   - encryption: Opens encrypted values.
    ///   - trained: Decompresses values that need a dictionary.
    package init(
        namespace: String,
        formats: ValueFormats,
        encryption: (any CacheEncryption)?,
        trained: (any CacheCompression)?
    ) {
        self.namespace = namespace
        self.encryption = encryption
        self.packing = ValuePacking(
            compressions: formats.compressions + (trained.map { [$0] } ?? []),
            encryption: encryption
        )
    }

    /// What the codec made.
    package func bytes(of envelope: Envelope, for key: String) throws(ValueRejection) -> ArraySlice<UInt8> {
        try self.packing.unpack(envelope.payload, form: envelope.form, limit: CacheLimits.largestValue) {
            envelope.context(for: key, in: self.namespace, form: $0)
        }
    }

    /// Whether the reader has keys.
    var hasKeys: Bool { self.encryption != nil }

    /// Why a service with the same keys does not trust an entry; `nil` if it does.
    package func keyProblem(of found: TierInspector.Inspection) -> ValueRejection? {
        guard let envelope = found.envelope, let encryption else { return nil }
        guard envelope.form?.keyID != nil else {
            return envelope.isSigned(for: found.key, in: self.namespace, with: encryption) ? nil : .notEncrypted
        }
        do { _ = try self.bytes(of: envelope, for: found.key) } catch {
            if error == .unknownKey || error == .notAuthentic { return error }
        }
        return nil
    }
}
