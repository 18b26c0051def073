// SPDX-License-Identifier: Apache-2.0

/// Encodes and decodes the changes of a cache for its journal.
///
/// The bytes of a value are the id of the codec and what the codec made, or:
///
/// ```
/// 0 | codec 1 | schema 4 | compression 1 | decoded size 4 | flags 1 | key id 4 | with flag 4: shape 8 | bytes
/// ```
///
/// Values are written without compression and without the name of the cache, because the next run may have others.
struct JournalAccess<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    /// Decodes a value of another schema version, or of another shape of its type.
    typealias Conversion = @Sendable (_ bytes: ArraySlice<UInt8>, _ schemaVersion: UInt32) throws -> Value

    let journal: any WriteJournal
    let codec: any CacheCodec<Value>
    /// The fingerprint of the type of the values; see ``ValueShape``.
    let shape: UInt64
    /// Converts a key to a string.
    let text: @Sendable (Key) -> String
    /// Converts a string to a key.
    let key: @Sendable (String) -> Key?
    var conversion: Conversion?
    /// The name of the cache.
    var cache = ""
    var packing = ValuePacking(compressions: [], encryption: nil)

    /// The id of packed values, which no codec has.
    private static var packed: UInt8 { 0 }
    /// The flag of an encrypted value.
    private static var encrypted: UInt8 { 1 }
    /// The flag of a value that states its schema version, and whose encryption does not cover the name of the cache.
    private static var versioned: UInt8 { 2 }
    /// The flag of a value that states the shape of its type.
    private static var shaped: UInt8 { 4 }

    /// Encodes a change.
    ///
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument`` when the key or value is too long, or the
    ///   error of the codec or the encryption.
    func record(_ action: CacheAction<Value>, for text: String, version: UInt64) throws -> JournalRecord {
        guard text.utf8.count <= CacheLimits.maximumKey else {
            throw CacheError(.invalidArgument, "a key in a journal has at most \(CacheLimits.maximumKey) bytes")
        }
        guard case .set(let value) = action else { return JournalRecord(.remove, version: version, key: text) }
        let plain = try self.codec.encode(value)
        guard plain.count <= CacheLimits.largestValue else {
            throw CacheError(.invalidArgument, "a value in a journal has at most \(CacheLimits.largestValue) bytes")
        }
        let payload = try self.payload(of: plain, for: text, version: version)
        return JournalRecord(.set, version: version, key: text, payload: payload)
    }

    /// Decodes a change; returns `nil` when this program cannot read it now.
    func action(of record: JournalRecord) -> CacheAction<Value>? {
        guard record.kind == .set else { return .remove }
        return (try? self.value(of: record)).map { .set($0) }
    }

    /// What a program needs to read a value: the bytes before it, without its size.
    static func form(of payload: [UInt8]) -> [UInt8] {
        guard payload.first == Self.packed else { return Array(payload.prefix(1)) }
        let rest = payload.dropFirst(11)
        return Array(payload.prefix(7) + rest.prefix((rest.first ?? 0) & Self.shaped == 0 ? 5 : 13))
    }

    /// The form in which values are written now.
    func currentForm() throws -> [UInt8] { Self.form(of: try self.payload(of: [], for: "", version: 0)) }

    private func payload(of plain: [UInt8], for text: String, version: UInt64) throws -> [UInt8] {
        guard self.packing.isWriting else { return [self.codec.id] + plain }
        var shape: [UInt8] = []
        shape.append(self.shape, width: 8)
        let packed = try self.packing.forJournal.pack(plain[...]) {
            let head = Self.head($0, codec: self.codec.id, flags: Self.versioned | Self.shaped | Self.encrypted)
            return Self.context(["", text], version: version) + head + shape
        }
        let form = packed.form ?? PackedForm(decodedSize: plain.count)
        let flags = Self.versioned | Self.shaped | (form.keyID == nil ? 0 : Self.encrypted)
        var payload = Self.head(form, codec: self.codec.id, flags: flags)
        payload.append(UInt64(form.keyID ?? 0), width: 4)
        return payload + shape + packed.bytes
    }

    private func value(of record: JournalRecord) throws -> Value? {
        guard record.payload.first == Self.packed else {
            guard record.payload.first == self.codec.id else { return nil }
            return try self.codec.decode(record.payload.dropFirst())
        }
        var reader = ByteReader(record.payload.dropFirst())
        guard let codec = reader.number(1).map(UInt8.init), let schema = reader.number(4),
            let compression = reader.number(1), let size = reader.number(4),
            let flags = reader.number(1).map(UInt8.init), flags & ~(Self.encrypted | Self.versioned | Self.shaped) == 0,
            let keyID = reader.number(4), let shapeBytes = reader.bytes(flags & Self.shaped == 0 ? 0 : 8)
        else { return nil }
        var form = PackedForm(schema: UInt32(schema), compression: UInt8(compression), decodedSize: Int(size))
        if flags & Self.encrypted != 0 { form.keyID = UInt32(keyID) }
        let isVersioned = flags & Self.versioned != 0
        let bytes = try self.packing.forJournal.unpack(reader.rest, form: form, limit: CacheLimits.largestValue) {
            Self.context([isVersioned ? "" : self.cache, record.key], version: record.version)
                + Self.head($0, codec: codec, flags: flags) + shapeBytes
        }
        var shapeReader = ByteReader(shapeBytes)
        let shape = shapeReader.number(8) ?? Envelope.Provenance.unknownShape
        guard !isVersioned || self.packing.reads(shape: shape, ofSchema: form.schema, as: self.shape) else {
            return try self.conversion?(bytes, form.schema)
        }
        guard codec == self.codec.id else { return nil }
        return try self.codec.decode(bytes)
    }

    private static func head(_ form: PackedForm, codec: UInt8, flags: UInt8) -> [UInt8] {
        var bytes = [Self.packed, codec]
        bytes.append(UInt64(form.schema), width: 4)
        bytes.append(form.compression)
        bytes.append(UInt64(form.decodedSize), width: 4)
        bytes.append(flags)
        return bytes
    }

    /// What the encryption authenticates before the head of a value.
    private static func context(_ strings: [String], version: UInt64) -> [UInt8] {
        var bytes: [UInt8] = []
        for string in ["journal"] + strings {
            bytes.append(UInt64(string.utf8.count), width: 4)
            bytes += string.utf8
        }
        bytes.append(version, width: 8)
        return bytes
    }
}
