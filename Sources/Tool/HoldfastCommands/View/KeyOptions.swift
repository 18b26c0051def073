// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
package import HoldfastCache
import HoldfastCodec
import HoldfastCompression
import HoldfastConsole
import HoldfastOperators
package import HoldfastSystem
package import HoldfastViews

#if Encryption
import HoldfastEncryption
#endif

/// The keys with which commands find and read the entries of encrypted caches.
package struct KeyOptions: ParsableArguments {
    /// The file with the keys.
    @Option(
        name: .long,
        help: ArgumentHelp(
            "A file with the keys of encrypted caches (default: $HOLDFAST_CACHE_KEYS).",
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
        let trained = await ValueFormats.all.trained(namespace, tier)
        return StoredValueReader(namespace: namespace, formats: .all, encryption: encryption, trained: trained)
    }

    /// The keys; `nil` if none are named.
    func encryption() throws -> (any CacheEncryption)? { try Self.encryption(in: self.keyFile) }

    /// The keys for finding entries; a variable that names a file without keys does not stop the work on other caches.
    func namingKeys() throws -> (any CacheEncryption)? {
        self.keyFile == nil ? try? self.encryption() : try self.encryption()
    }

    /// Returns the inspector that gives a typed key the name that services give it.
    func naming(_ key: String?, in inspector: TierInspector) async throws -> TierInspector {
        try await inspector.naming(with: self.namingKeys(), isExpected: self.keyFile != nil, key: key)
    }

    /// The keys in a file, or else in that of the environment; `nil` if there is neither.
    static func encryption(in file: String?) throws -> (any CacheEncryption)? {
        let path = file ?? Environment.process["HOLDFAST_CACHE_KEYS"].flatMap { $0.isEmpty ? nil : $0 }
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

extension ValueFormats {
    /// The codecs and compressions of this program.
    static var all: ValueFormats {
        var formats = ValueFormats()
        formats.compressions = StoredValueReader.compressions
        formats.json = { StoredValueReader.json(of: $0, codec: $1) }
        #if Zstd
        formats.trained = { namespace, tier in
            let trained = SharedZstdCompression(for: namespace, in: tier)
            // The value itself can be readable without the dictionaries.
            try? await trained.refresh()
            return trained
        }
        #endif
        return formats
    }
}

extension StoredValueReader {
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

    /// Creates a reader with the formats of this program.
    package init(namespace: String, encryption: (any CacheEncryption)?) {
        self.init(namespace: namespace, formats: .all, encryption: encryption, trained: nil)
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
