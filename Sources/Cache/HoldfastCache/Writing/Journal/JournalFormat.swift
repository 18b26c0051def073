// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The file format of a journal.
///
/// ```
/// file    "HFWJ" 1 | id 8 | highest version 8 | checksum 8, then records
/// record  0xA7 | kind 1 | version 8 | key length 2 | payload length 4 | head sum 8 | key | payload | checksum 8
/// ```
///
/// Numbers are big-endian. Checksums are FNV-1a and begin with the id of the file and the position of the record, so
/// that bytes of other files or positions are never valid records. The head has its own checksum, so that its lengths
/// can be trusted: a record that extends beyond the end of the file is incomplete. Damage before a complete record is
/// not the result of a crash.
package enum JournalFormat {
    private static let magic: [UInt8] = [0x48, 0x46, 0x57, 0x4A, 1]
    private static let marker: UInt8 = 0xA7
    /// The length of the file header, in bytes.
    package static let fileHead = 29
    /// The length of a record without key and payload, in bytes.
    package static let overhead = 32
    private static let recordHead = 24

    /// Why a file cannot be used.
    package enum Fault: Error, Sendable, Hashable {
        /// It is not a journal, or its version of the format is unknown.
        case foreign
        /// It is damaged at this position.
        case damaged(offset: Int)
    }

    /// A record with its position.
    package struct Line: Sendable, Hashable {
        package let record: JournalRecord
        package let offset: Int
        package let length: Int
    }

    /// The contents of a file.
    package struct Contents: Sendable, Hashable {
        package var id: UInt64
        package var highestVersion: UInt64
        package var lines: [Line] = []
        /// The position of the next record.
        ///
        /// Bytes after it belong to an incomplete record.
        package var end: Int
    }

    /// Encodes the header of a new file.
    package static func head(id: UInt64, highestVersion: UInt64) -> [UInt8] {
        var bytes = Self.magic
        bytes.append(id, width: 8)
        bytes.append(highestVersion, width: 8)
        bytes.append(Self.sum(id, offset: 0, bytes: bytes[...]), width: 8)
        return bytes
    }

    /// The length of an encoded record.
    static func length(of record: JournalRecord) -> Int {
        Self.overhead + record.key.utf8.count + record.payload.count
    }

    /// Encodes a record.
    package static func bytes(of record: JournalRecord, id: UInt64, offset: Int) -> [UInt8] {
        var bytes = [Self.marker, record.kind.rawValue]
        bytes.reserveCapacity(Self.overhead + record.key.utf8.count + record.payload.count)
        bytes.append(record.version, width: 8)
        bytes.append(UInt64(record.key.utf8.count), width: 2)
        bytes.append(UInt64(record.payload.count), width: 4)
        bytes.append(Self.sum(id, offset: offset, bytes: bytes[...]), width: 8)
        bytes += record.key.utf8
        bytes += record.payload
        bytes.append(Self.sum(id, offset: offset, bytes: bytes[...]), width: 8)
        return bytes
    }

    /// Decodes a file.
    ///
    /// - Parameter bytes: The whole file.
    /// - Returns: The contents.
    /// - Throws: ``Fault``.
    package static func contents(_ bytes: [UInt8]) throws(Fault) -> Contents {
        guard bytes.starts(with: Self.magic) else { throw .foreign }
        var reader = ByteReader(bytes.prefix(Self.fileHead).dropFirst(Self.magic.count))
        guard let id = reader.number(8), let highest = reader.number(8), let sum = reader.number(8),
            sum == Self.sum(id, offset: 0, bytes: bytes[..<(Self.fileHead - 8)])
        else { throw .damaged(offset: 0) }
        var contents = Contents(id: id, highestVersion: highest, end: Self.fileHead)
        while contents.end < bytes.count {
            switch Self.read(bytes, id: id, at: contents.end) {
            case .whole(let line):
                contents.lines.append(line)
                contents.highestVersion = max(contents.highestVersion, line.record.version)
                contents.end += line.length
            case .unfinished: return contents
            case .damaged(let next):
                guard Self.hasWhole(bytes, id: id, from: next) else { return contents }
                throw .damaged(offset: contents.end)
            }
        }
        return contents
    }

    /// Decodes a record at a position of a file; returns `nil` when the bytes are not one record.
    package static func record(_ bytes: [UInt8], id: UInt64, offset: Int) -> JournalRecord? {
        guard case .whole(let line) = Self.read(bytes, id: id, at: 0, fileOffset: offset), line.length == bytes.count
        else {
            return nil
        }
        return line.record
    }

    private enum Finding {
        case whole(Line)
        /// The record extends beyond the end of the file.
        case unfinished
        /// There is no record here.
        ///
        /// The next one may begin at this position or later.
        case damaged(next: Int)
    }

    /// Decodes the record at an offset.
    ///
    /// - Parameters:
    ///   - bytes: The bytes.
    ///   - id: The id of the file.
    ///   - offset: The offset in the bytes.
    ///   - fileOffset: The offset in the file; `nil` if it is the same.
    /// - Returns: The record, or why there is none.
    private static func read(_ bytes: [UInt8], id: UInt64, at offset: Int, fileOffset: Int? = nil) -> Finding {
        let fileOffset = fileOffset ?? offset
        let head = bytes[offset..<min(offset + Self.recordHead, bytes.count)]
        guard head.count == Self.recordHead else {
            return head.first == Self.marker ? .unfinished : .damaged(next: offset + 1)
        }
        var reader = ByteReader(head.dropFirst())
        guard head.first == Self.marker, let kind = reader.number(1), let version = reader.number(8),
            let keyLength = reader.number(2), let payloadLength = reader.number(4), let headSum = reader.number(8),
            headSum == Self.sum(id, offset: fileOffset, bytes: head.dropLast(8))
        else { return .damaged(next: offset + 1) }
        let length = Self.overhead + Int(keyLength) + Int(payloadLength)
        guard offset + length <= bytes.count else { return .unfinished }
        let whole = bytes[offset..<(offset + length)]
        var body = ByteReader(whole.dropFirst(Self.recordHead))
        guard let kind = JournalRecord.Kind(rawValue: UInt8(kind)), let key = body.text(Int(keyLength)),
            let payload = body.bytes(Int(payloadLength)),
            body.number(8) == Self.sum(id, offset: fileOffset, bytes: whole.dropLast(8))
        else { return .damaged(next: offset + length) }
        let record = JournalRecord(kind, version: version, key: key, payload: Array(payload))
        return .whole(Line(record: record, offset: offset, length: length))
    }

    /// Whether a complete record begins at a position or later.
    private static func hasWhole(_ bytes: [UInt8], id: UInt64, from start: Int) -> Bool {
        guard start < bytes.count else { return false }
        return (start..<bytes.count).contains { offset in
            guard bytes[offset] == Self.marker, case .whole = Self.read(bytes, id: id, at: offset) else { return false }
            return true
        }
    }

    /// The checksum of a record.
    private static func sum(_ id: UInt64, offset: Int, bytes: ArraySlice<UInt8>) -> UInt64 {
        var hash = FNV1a()
        hash.add((0..<8).lazy.map { UInt8(truncatingIfNeeded: id >> UInt64(8 * $0)) })
        hash.add((0..<8).lazy.map { UInt8(truncatingIfNeeded: offset >> (8 * $0)) })
        hash.add(bytes)
        return hash.value
    }
}
