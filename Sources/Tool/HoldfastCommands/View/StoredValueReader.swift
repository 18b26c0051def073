// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
package import HoldfastCache
import HoldfastCodec
import HoldfastCompression
import HoldfastConsole
package import HoldfastSupport

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

#if Encryption
import HoldfastEncryption
#endif

/// The keys with which commands read encrypted values.
package struct KeyOptions: ParsableArguments {
    /// The file with the keys.
    @Option(
        name: .long,
        help: ArgumentHelp(
            "A file with the keys of encrypted values (default: $HOLDFAST_CACHE_KEYS).",
            valueName: "file"
        ),
        completion: .file()
    )
    package var keyFile: String?

    /// Creates the options for the argument parser.
    package init() {}

    /// A reader of the values of a cache.
    ///
    /// - Parameters:
    ///   - namespace: The name of the cache.
    ///   - tier: The tier of the cache, which may have dictionaries.
    /// - Returns: The reader.
    /// - Throws: ``CommandFailure`` if the keys cannot be read.
    package func reader(of namespace: String, in tier: any CacheTier) async throws -> StoredValueReader {
        let encryption = try self.encryption()
        #if Zstd
        let trained = SharedZstdCompression(for: namespace, in: tier)
        // The value itself can be readable without them.
        try? await trained.refresh()
        return StoredValueReader(namespace: namespace, encryption: encryption, trained: trained)
        #else
        return StoredValueReader(namespace: namespace, encryption: encryption)
        #endif
    }

    /// The keys; `nil` if none are named.
    func encryption() throws -> (any CacheEncryption)? {
        let path = self.keyFile ?? Environment.process["HOLDFAST_CACHE_KEYS"].flatMap { $0.isEmpty ? nil : $0 }
        guard let path else { return nil }
        #if Encryption
        do {
            return try KeyRing(contentsOf: path)
        } catch {
            throw CommandFailure(ExitStatus.configuration, message: TerminalText.escaped("\(error)"))
        }
        #else
        throw CommandFailure(
            ExitStatus.configuration,
            message:
                "\(TerminalText.escaped(path)) is of no use: this program was built without encryption; install it "
                + "with `make install`"
        )
        #endif
    }
}

/// Decrypts, decompresses and decodes the values of a cache for people, without knowing their types.
package struct StoredValueReader: Sendable {
    /// The compressions of this program, without dictionaries.
    package static let compressions: [any CacheCompression] = {
        var all: [any CacheCompression] = [.gzip(), .zlib()]
        #if LZ4
        all.append(.lz4Frame)
        #endif
        #if Snappy
        all += [.snappy, .snappyFramed]
        #endif
        #if Zstd
        all.append(.zstd())
        #endif
        return all
    }()

    private let namespace: String
    private let encryption: (any CacheEncryption)?
    private let packing: ValuePacking

    /// Creates a reader.
    ///
    /// - Parameters:
    ///   - namespace: The name of the cache.
    ///   - encryption: Opens encrypted values.
    ///   - trained: Decompresses values that need a dictionary.
    package init(
        namespace: String,
        encryption: (any CacheEncryption)?,
        trained: (any CacheCompression)? = nil
    ) {
        self.namespace = namespace
        self.encryption = encryption
        self.packing = ValuePacking(
            compressions: Self.compressions + (trained.map { [$0] } ?? []),
            encryption: encryption
        )
    }

    /// The name of a codec.
    package static func name(ofCodec id: UInt8) -> String { ValueCodec(rawValue: id).map { "\($0)" } ?? "codec \(id)" }

    /// The name of a compression.
    package static func name(ofCompression id: UInt8) -> String {
        Self.compressions.first { $0.id == id }?.name ?? "compression \(id)"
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
    func keyProblem(of found: TierInspector.Inspection) -> ValueRejection? {
        guard let envelope = found.envelope, let encryption else { return nil }
        guard envelope.form?.keyID != nil else {
            return envelope.isSigned(for: found.key, in: self.namespace, with: encryption) ? nil : .notEncrypted
        }
        do { _ = try self.bytes(of: envelope, for: found.key) } catch {
            if error == .unknownKey || error == .notAuthentic { return error }
        }
        return nil
    }

    /// A value as JSON; `nil` if its codec has no form that is known without its type.
    package static func json(of bytes: ArraySlice<UInt8>, codec: UInt8) -> JSONText? {
        switch ValueCodec(rawValue: codec) {
        case .json: return JSONText(bytes)
        case .messagepack:
            let value = try? MessagePackDecoder().decode(MessagePackValue.self, from: bytes)
            return value.flatMap { JSONText("\($0)".utf8) }
        case .pickle:
            let value = try? PickleReader().read(bytes)
            return value.flatMap { try? JSONEncoder().encode($0) }.flatMap { JSONText($0) }
        default: return nil
        }
    }
}
