// SPDX-License-Identifier: Apache-2.0

/// How the bytes of a stored value differ from what its codec made.
package struct PackedForm: Sendable, Hashable {
    /// The version of the value's type (``CacheConfiguration/schemaVersion``).
    package var schema: UInt32 = 0
    /// The id of the compression; 0 for none.
    package var compression: UInt8 = 0
    /// The number of bytes that the codec made.
    package var decodedSize = 0
    /// The id of the key that encrypted the value; `nil` if it is not encrypted.
    package var keyID: UInt32?

    /// Creates a form.
    package init(schema: UInt32 = 0, compression: UInt8 = 0, decodedSize: Int = 0, keyID: UInt32? = nil) {
        self.schema = schema
        self.compression = compression
        self.decodedSize = decodedSize
        self.keyID = keyID
    }
}

/// Why a stored value is not used.
///
/// It counts as a miss, and the key is loaded again.
public enum ValueRejection: String, Error, Sendable, Hashable, CaseIterable {
    /// It belongs to another version of the type: one with other properties, or another ``CacheConfiguration/schemaVersion``.
    case schema
    /// It is not encrypted, although the cache has keys.
    case notEncrypted
    /// It is encrypted, and this process does not have the key.
    case unknownKey
    /// The key does not open it: it was changed or moved to another key, or the processes have different keys with one
    /// id.
    case notAuthentic
    /// Its compression is not configured (``CacheConfiguration/readableCompressions``).
    case unknownCompression
    /// It has more bytes than ``CacheConfiguration/maximumSharedValue``.
    case tooLarge
    /// It was truncated or changed, or cannot be decompressed.
    case damaged
    /// The codec cannot decode it, or it is of another codec.
    case undecodable
    /// ``CacheConfiguration/validation`` or the JSON Schema of the codec rejects it.
    case invalid
}

/// Compresses and encrypts the values of a cache for its shared tier and its journal.
package struct ValuePacking: Sendable {
    /// Values below this size hardly become smaller.
    private static let smallestCompressed = 256

    package var compression: (any CacheCompression)?
    private let compressions: [UInt8: any CacheCompression]
    package let encryption: (any CacheEncryption)?
    package var encrypts = false
    package var readsUnencrypted = true
    package var schema: UInt32 = 0
    /// The schema versions that are read; `nil` for all.
    package var schemas: Set<UInt32>?
    /// Whether values are written in another form than what the codec made.
    package var isWriting = false

    /// Unpacks values of any version of their type, for operators.
    package init(compressions: [any CacheCompression], encryption: (any CacheEncryption)?) {
        self.compressions = Dictionary(compressions.map { ($0.id, $0) }) { $1 }
        self.encryption = encryption
    }

    /// Packs values without compression, for operators.
    package init(schema: UInt32, encryption: (any CacheEncryption)?) {
        self.init(compressions: [], encryption: encryption)
        (self.isWriting, self.encrypts, self.schema) = (true, true, schema)
    }

    /// The same for a journal, which only its own program can write, and which decides on schema versions itself.
    ///
    /// Compresses nothing, because the next run may lack the compression or its dictionary.
    package var forJournal: ValuePacking {
        var packing = self
        (packing.compression, packing.schemas, packing.readsUnencrypted) = (nil, nil, true)
        return packing
    }

    /// The packing for an entry, which is read in clear if it is signed.
    package func accepting(_ envelope: Envelope, for key: String, in namespace: String) -> ValuePacking {
        guard let encryption, !self.readsUnencrypted, envelope.form?.keyID == nil else { return self }
        var packing = self
        packing.readsUnencrypted = envelope.isSigned(for: key, in: namespace, with: encryption)
        return packing
    }

    /// Whether encrypted values can be read.
    package var hasKeys: Bool { self.encryption != nil }

    /// Whether values of a schema version are used.
    package func reads(schema: UInt32) -> Bool { self.schemas?.contains(schema) ?? true }

    /// Whether a value that was written from a type of some shape is used as one of another.
    ///
    /// To list another schema version as readable says that its type, whatever it was, decodes to the right values.
    package func reads(shape: UInt64, ofSchema schema: UInt32, as own: UInt64) -> Bool {
        let unknown = Envelope.Provenance.unknownShape
        return self.reads(schema: schema)
            && (shape == own || shape == unknown || own == unknown || schema != self.schema)
    }

    /// Compresses a value if that makes it smaller, and encrypts it if the cache has keys.
    ///
    /// - Parameters:
    ///   - value: The output of the codec.
    ///   - context: The associated data of the encryption, for a form without the id of the key.
    /// - Returns: The bytes; the form is `nil` if they are what the codec made, which older versions can read.
    /// - Throws: The error of the encryption.
    package func pack(
        _ value: ArraySlice<UInt8>,
        context: (PackedForm) -> [UInt8]
    ) throws -> (form: PackedForm?, bytes: ArraySlice<UInt8>) {
        guard self.isWriting else { return (nil, value) }
        var form = PackedForm(schema: self.schema, decodedSize: value.count)
        var bytes = value
        if let compression, value.count >= Self.smallestCompressed,
            let compressed = try? compression.compress(value), compressed.count < value.count
        {
            form.compression = compression.id
            bytes = compressed[...]
        }
        if let encryption, self.encrypts {
            let sealed = try encryption.seal(bytes, authenticating: context(form))
            form.keyID = sealed.keyID
            bytes = sealed.bytes
        }
        let isPlain = form.schema == 0 && form.compression == 0 && form.keyID == nil
        return (isPlain ? nil : form, bytes)
    }

    /// Decrypts and decompresses a value.
    ///
    /// - Parameters:
    ///   - bytes: The stored bytes.
    ///   - form: Their form; `nil` if they are what the codec made.
    ///   - limit: The largest value in bytes. Nothing larger is decompressed.
    ///   - context: The associated data of the encryption, for a form without the id of the key.
    /// - Returns: The output of the codec.
    /// - Throws: ``ValueRejection``.
    package func unpack(
        _ bytes: ArraySlice<UInt8>,
        form: PackedForm?,
        limit: Int,
        context: (PackedForm) -> [UInt8]
    ) throws(ValueRejection) -> ArraySlice<UInt8> {
        let form = form ?? PackedForm(decodedSize: bytes.count)
        guard self.reads(schema: form.schema) else { throw .schema }
        guard form.decodedSize <= limit else { throw .tooLarge }
        var bytes = bytes
        if let keyID = form.keyID {
            guard let encryption else { throw .unknownKey }
            var head = form
            head.keyID = nil
            do {
                bytes = try encryption.open(SealedValue(keyID: keyID, bytes: bytes), authenticating: context(head))[...]
            } catch CacheEncryptionError.unknownKey {
                throw .unknownKey
            } catch {
                throw .notAuthentic
            }
        } else if self.hasKeys, !self.readsUnencrypted {
            // Otherwise whoever can write to the tier could replace an encrypted value by one of their own.
            throw .notEncrypted
        }
        if form.compression != 0 {
            guard let compression = self.compressions[form.compression] else { throw .unknownCompression }
            do { bytes = try compression.decompress(bytes, decodedSize: form.decodedSize)[...] } catch {
                throw .damaged
            }
        }
        guard bytes.count == form.decodedSize else { throw .damaged }
        return bytes
    }
}
