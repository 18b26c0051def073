// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// An entry as it is stored in a shared tier: the bytes of the value with its metadata.
///
/// ```
/// "HFE" 2 | codec 1 | flags 1 | generation 8 | fresh 8 | revalidate 8 | kept 8 | load 8
///   | entity tag: length 2, bytes | writer: length 1, bytes | tags: count 1, each length 1, bytes | payload: length 4, bytes | checksum 8
/// ```
///
/// Version 3 stands for values that are compressed, encrypted or have a schema version. Before the payload it has:
///
/// ```
/// | schema 4 | compression 1 | decoded size 4 | with flag 2: key id 4
/// ```
///
/// The encryption authenticates all bytes before the key id, and the namespace and the key, each with its length.
///
/// Numbers are big-endian. Times are nanoseconds since the entry was written; the largest signed number stands for no
/// end. Flag 1 says that the key has no value, flag 2 of version 3 that the payload is encrypted. An entry of version 3
/// with other flags is foreign. The checksum is FNV-1a over namespace, key and all bytes before it. It
/// detects every change of a single bit, and entries of another key.
package struct Envelope: Sendable, Hashable {
    /// Why an entry cannot be used.
    package enum Fault: Error, Sendable, Hashable {
        /// It is not an entry, or its version of the format is unknown.
        case foreign
        /// It was truncated or changed.
        case damaged
        /// The payload exceeds the limit.
        case tooLarge
    }

    /// The id of the codec of the payload.
    package var codec: UInt8
    /// Whether the key has no value.
    package var isNotFound = false
    /// The invalidation generation of the tier before the value was loaded.
    package var generation: UInt64 = 0
    /// How long the entry is fresh.
    package var freshFor: Int64 = .max
    /// How long it may be served while it is loaded again.
    package var revalidateFor: Int64 = .max
    /// How long it may be served when a load fails.
    package var keptFor: Int64 = .max
    /// The duration of the load.
    package var loadTime: Int64 = 0
    /// The entity tag that the loader set.
    package var entityTag: String?
    /// The name of the process that wrote the entry, at most ``longestWriter`` bytes.
    package var writer = ""
    /// What the entry says of its type and its lifetime; `nil` for those of version 0.7, of Python and of no cache.
    package var provenance: Provenance?
    /// The tags, sorted.
    package var tags: [String] = []
    /// How long a change of the source may still commit (``HoldOff``); 0 if none is known to be under way.
    package var holdOff: Int64 = 0
    /// Whether the entry stands for a removal: the key has no value, for no time.
    package var isTombstone: Bool { self.isNotFound && self.keptFor == 0 }
    /// The bytes of the value.
    package var payload: ArraySlice<UInt8> = []
    /// The form of these bytes; `nil` if they are what the codec made.
    package var form: PackedForm?

    private static let magic: [UInt8] = [0x48, 0x46, 0x45]
    /// The version of entries whose bytes are what the codec made.
    private static let plainVersion: UInt8 = 2
    /// The version of entries with a form.
    private static let packedVersion: UInt8 = 3
    private static let nothing: UInt8 = 1
    private static let encrypted: UInt8 = 2
    /// How much longer than the value its encrypted form may be.
    private static let encryptionOverhead = 64
    /// The maximum length of an entity tag.
    ///
    /// Longer ones are left out.
    static let longestEntityTag = 4096
    /// The same for an encrypted entry, which has its encrypted labels there; see ``HiddenNames``.
    private static let longestLabels = 12 << 10
    /// The beginning of the tag that stores the hold-off, so that older versions can read the entry.
    private static let holdOffPrefix = "holdfast:hold-off/"
    /// The length up to the end of the generation.
    package static let generationEnd = 14
    /// The maximum length of `writer`.
    package static let longestWriter = 255

    /// Creates an entry without a payload.
    package init(codec: UInt8) { self.codec = codec }

    /// Encodes the entry for a key of a namespace.
    package func encoded(for key: String, in namespace: String) -> [UInt8] {
        var bytes = self.head(form: self.form, isEncrypted: self.form?.keyID != nil)
        bytes.reserveCapacity(bytes.count + self.payload.count + 16)
        if let keyID = self.form?.keyID { bytes.append(UInt64(keyID), width: 4) }
        bytes.append(UInt64(self.payload.count), width: 4)
        bytes += self.payload
        bytes.append(Self.checksum(bytes[...], key: key, namespace: namespace), width: 8)
        return bytes
    }

    /// The data that the encryption of a payload authenticates: namespace and key, and everything that decides how long
    /// it is valid.
    package func context(for key: String, in namespace: String, form: PackedForm) -> [UInt8] {
        var bytes: [UInt8] = []
        for text in [namespace, key] {
            bytes.append(UInt64(text.utf8.count), width: 4)
            bytes += text.utf8
        }
        return bytes + self.head(form: form, isEncrypted: true)
    }

    /// The bytes before the id of the key and the payload.
    private func head(form: PackedForm?, isEncrypted: Bool) -> [UInt8] {
        var bytes = Self.magic
        bytes.reserveCapacity(256)
        bytes.append(form == nil ? Self.plainVersion : Self.packedVersion)
        let flags = (self.isNotFound ? Self.nothing : 0) | (isEncrypted ? Self.encrypted : 0)
        bytes += [self.codec, flags]
        for number in [
            self.generation, UInt64(bitPattern: self.freshFor), UInt64(bitPattern: self.revalidateFor),
            UInt64(bitPattern: self.keptFor), UInt64(bitPattern: self.loadTime),
        ] {
            bytes.append(number, width: 8)
        }
        let entityTag = Array((self.entityTag ?? "").utf8)
        let isKept = entityTag.count <= (isEncrypted ? Self.longestLabels : Self.longestEntityTag)
        bytes.append(UInt64(isKept ? entityTag.count : 0), width: 2)
        if isKept { bytes += entityTag }
        let provenance = self.provenance?.encoded ?? []
        let writer = provenance.count + self.writer.utf8.count <= Self.longestWriter ? self.writer : ""
        bytes.append(UInt64(provenance.count + writer.utf8.count), width: 1)
        bytes += provenance
        bytes += writer.utf8
        let tags = self.holdOff > 0 ? self.tags + [Self.holdOffPrefix + String(self.holdOff)] : self.tags
        bytes.append(UInt64(tags.count), width: 1)
        for tag in tags {
            bytes.append(UInt64(tag.utf8.count), width: 1)
            bytes += tag.utf8
        }
        if let form {
            bytes.append(UInt64(form.schema), width: 4)
            bytes.append(form.compression)
            bytes.append(UInt64(form.decodedSize), width: 4)
        }
        return bytes
    }

    /// Decodes an entry.
    ///
    /// - Parameters:
    ///   - bytes: The bytes in the tier.
    ///   - key: The key.
    ///   - namespace: The namespace.
    ///   - limit: The maximum size of the payload.
    /// - Throws: ``Fault``.
    package init(_ bytes: [UInt8], for key: String, in namespace: String, limit: Int) throws(Fault) {
        guard let version = Self.version(of: bytes) else { throw .foreign }
        let isPacked = version == Self.packedVersion
        var reader = ByteReader(bytes.dropLast(8))
        guard bytes.count >= 8, var sum = Optional(ByteReader(bytes.suffix(8))),
            sum.number(8) == Self.checksum(bytes.dropLast(8), key: key, namespace: namespace)
        else { throw .damaged }
        let (head, flags) = try Self.readHead(from: &reader)
        self = head
        if isPacked {
            guard let schema = reader.number(4), let compression = reader.number(1), let size = reader.number(4) else {
                throw .damaged
            }
            var form = PackedForm(schema: UInt32(schema), compression: UInt8(compression), decodedSize: Int(size))
            if UInt8(flags) & Self.encrypted != 0 {
                guard let keyID = reader.number(4) else { throw .damaged }
                form.keyID = UInt32(keyID)
            }
            self.form = form
        }
        guard let length = reader.number(4) else { throw .damaged }
        guard length <= limit + (self.form?.keyID == nil ? 0 : Self.encryptionOverhead) else { throw .tooLarge }
        guard let payload = reader.bytes(Int(length)), reader.isAtEnd else { throw .damaged }
        // No version of this library writes such times.
        guard self.freshFor >= 0, self.revalidateFor >= self.freshFor || self.isNotFound,
            self.keptFor >= self.freshFor, self.loadTime >= 0
        else { throw .damaged }
        self.payload = payload
    }

    /// Decodes an entry up to the end of its tags, without the checksum.
    package static func readHead(from reader: inout ByteReader) throws(Fault) -> (Envelope, flags: UInt64) {
        guard let version = Self.version(of: Array(reader.bytes(Self.magic.count + 1) ?? [])) else { throw .foreign }
        let isPacked = version == Self.packedVersion
        guard let codec = reader.number(1), let flags = reader.number(1), let generation = reader.number(8),
            let fresh = reader.number(8), let revalidate = reader.number(8), let kept = reader.number(8),
            let load = reader.number(8), let tagLength = reader.number(2), let entityTag = reader.text(Int(tagLength)),
            let writerLength = reader.number(1), let writer = reader.text(Int(writerLength)),
            let count = reader.number(1)
        else { throw .damaged }
        guard !isPacked || flags & ~UInt64(Self.nothing | Self.encrypted) == 0 else { throw .foreign }
        var head = Envelope(codec: UInt8(codec))
        head.provenance = Provenance(atStartOf: writer.utf8)
        head.writer =
            head.provenance == nil ? writer : String(decoding: writer.utf8.dropFirst(Provenance.length), as: UTF8.self)
        head.isNotFound = UInt8(flags) & Self.nothing != 0
        head.generation = generation
        head.freshFor = Int64(bitPattern: fresh)
        head.revalidateFor = Int64(bitPattern: revalidate)
        head.keptFor = Int64(bitPattern: kept)
        head.loadTime = Int64(bitPattern: load)
        head.entityTag = entityTag.isEmpty ? nil : entityTag
        for _ in 0..<count {
            guard let length = reader.number(1), let tag = reader.text(Int(length)) else { throw .damaged }
            head.tags.append(tag)
        }
        if let last = head.tags.last, last.utf8.starts(with: Self.holdOffPrefix.utf8),
            let holdOff = Int64(last.dropFirst(Self.holdOffPrefix.count)), holdOff > 0
        {
            head.holdOff = holdOff
            head.tags.removeLast()
        }
        return (head, flags)
    }

    /// The generation of an encoded entry, without decoding the rest; `nil` if the bytes are not an entry.
    package static func generation(of bytes: [UInt8]) -> UInt64? {
        // It follows the magic number, the version, the codec and the flags.
        guard Self.version(of: bytes) != nil, bytes.count >= Self.generationEnd else { return nil }
        return bytes[(Self.magic.count + 3)...].prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
    }

    /// The most bytes that an envelope has up to the end of its tags.
    static let longestHead = 16 << 10

    /// Whether a write has given an encoded entry a hold-off, from its first bytes.
    static func hasHoldOff(_ bytes: [UInt8]) -> Bool {
        var reader = ByteReader(bytes[...])
        return (try? Self.readHead(from: &reader))?.0.holdOff ?? 0 > 0
    }

    /// Whether an encoded entry stands for a removal.
    static func isTombstone(_ bytes: [UInt8]) -> Bool {
        var reader = ByteReader(bytes[...])
        return (try? Self.readHead(from: &reader))?.0.isTombstone == true
    }

    /// The version of the format; `nil` if it is unknown, or the bytes are not an entry.
    private static func version(of bytes: [UInt8]) -> UInt8? {
        guard bytes.starts(with: Self.magic), bytes.count > Self.magic.count else { return nil }
        let version = bytes[Self.magic.count]
        return [Self.plainVersion, Self.packedVersion].contains(version) ? version : nil
    }

    /// The checksum over namespace, key and bytes.
    private static func checksum(_ bytes: ArraySlice<UInt8>, key: String, namespace: String) -> UInt64 {
        var hash = FNV1a()
        for text in [namespace, key] {
            hash.add(text.utf8)
            hash.add(CollectionOfOne(0))
        }
        hash.add(bytes)
        return hash.value
    }
}
