// SPDX-License-Identifier: Apache-2.0

import Crypto
import HoldfastCore
import HoldfastSystem

/// Version 1 of the file format: one JSON object on each line.
///
/// ```
/// {"v":1,"seq":812,"time":"…",…,"prev":HASH,"hash":HASH}
/// {"v":1,"seq":812,"time":"…",…,"key":ID,"prev":HASH,"hash":HASH,"sig":SIGNATURE}
/// ```
///
/// `hash` is the SHA-256 hash of all bytes before `,"hash"`, and `prev` that of the entry before. `sig` is the
/// HMAC-SHA-256 code of `812:HASH`. Members at the start and the end have fixed positions, so that a reader of the chain
/// need not parse JSON.
enum AuditLine {
    /// The longest line in bytes.
    ///
    /// All strings of an entry together are shorter, even if every byte is escaped.
    static let maximumLength = 1 << 16

    /// How every line begins.
    static let start = Array(#"{"v":1,"seq":"#.utf8)
    private static let keyName = Array(#","key":""#.utf8)
    private static let previousName = Array(#","prev":""#.utf8)
    private static let hashName = Array(#"","hash":""#.utf8)
    private static let signatureName = Array(#"","sig":""#.utf8)
    private static let end = Array(#""}"#.utf8)

    private static func hash(of bytes: ArraySlice<UInt8>) -> String {
        var hasher = Crypto.SHA256()
        bytes.withUnsafeBytes { hasher.update(bufferPointer: $0) }
        return Hex.text(of: Array(hasher.finalize()))
    }

    // MARK: - Writing

    /// Escapes the characters that could harm a terminal or hide text.
    private static let escaper = JSONEscaper(isUppercase: true, alsoEscapes: TerminalText.isUnsafe)

    /// Encodes an entry.
    ///
    /// - Parameters:
    ///   - entry: The entry, whose strings have a limited length.
    ///   - previous: The entry before.
    ///   - key: The key that signs it.
    /// - Returns: The line with its end, and the new end of the chain.
    static func encode(
        _ entry: AuditEntry,
        after previous: AuditHead,
        key: AuditKey?
    ) -> (line: [UInt8], head: AuditHead) {
        let sequence = previous.sequence + 1
        var line = Self.start
        line.reserveCapacity(768)
        line += "\(sequence)".utf8
        Self.write(Self.text(of: entry.time), as: "time", to: &line)
        Self.write(entry.action.kind.rawValue, as: "kind", to: &line)
        Self.write(entry.action.name, as: "action", to: &line)
        Self.write(entry.actor?.name, as: "actor", to: &line)
        Self.write(entry.actor?.role, as: "role", to: &line)
        Self.write(entry.actor?.address, as: "from", to: &line)
        Self.write(entry.resource, as: "resource", to: &line)
        Self.write(entry.request, as: "request", to: &line)
        switch entry.outcome {
        case .ok: Self.write("ok", as: "outcome", to: &line)
        case .refused(let code):
            Self.write("refused", as: "outcome", to: &line)
            Self.write(code, as: "code", to: &line)
        case .failed(let code):
            Self.write("failed", as: "outcome", to: &line)
            Self.write(code, as: "code", to: &line)
        }
        Self.write(entry.reason, as: "reason", to: &line)
        Self.write(entry.details, to: &line)
        Self.write(key?.id, as: "key", to: &line)
        Self.write(previous.hash, as: "prev", to: &line)
        let hash = Self.hash(of: line[...])
        Self.write(hash, as: "hash", to: &line)
        let signature = key?.signature(of: sequence, hash: hash)
        Self.write(signature, as: "sig", to: &line)
        line += "}\n".utf8
        return (line, AuditHead(sequence: sequence, hash: hash, signature: signature))
    }

    private static func write(_ details: [String: String], to line: inout [UInt8]) {
        guard !details.isEmpty else { return }
        line += #","details":{"#.utf8
        for (index, detail) in details.sorted(by: { $0.key < $1.key }).enumerated() {
            if index > 0 { line.append(UInt8(ascii: ",")) }
            Self.escaper.write(detail.key, to: &line)
            line.append(UInt8(ascii: ":"))
            Self.escaper.write(detail.value, to: &line)
        }
        line.append(UInt8(ascii: "}"))
    }

    /// Writes a member; nothing if it has no value.
    private static func write(_ value: String?, as name: String, to line: inout [UInt8]) {
        guard let value else { return }
        line.append(UInt8(ascii: ","))
        Self.escaper.write(name, to: &line)
        line.append(UInt8(ascii: ":"))
        Self.escaper.write(value, to: &line)
    }

    /// A time as `2026-01-31T14:03:07.250Z`.
    static func text(of time: Date) -> String {
        time.formatted(Date.ISO8601FormatStyle(includingFractionalSeconds: true))
    }

    // MARK: - Reading

    /// The members that chain a line to others.
    struct Link: Sendable, Hashable {
        /// The entry itself.
        let head: AuditHead
        /// The hash of the entry before.
        let previousHash: String
        /// The id of the key that signed it.
        let keyID: String?
        /// Whether the hash is that of the line.
        let isUnchanged: Bool
    }

    /// Reads how a line is chained.
    ///
    /// - Parameter line: The line without its end.
    /// - Returns: Its link, or `nil` if it is not an entry of version 1.
    static func link(of line: ArraySlice<UInt8>) -> Link? {
        guard line.starts(with: Self.start), line.count <= Self.maximumLength else { return nil }
        let digits = line.dropFirst(Self.start.count).prefix { $0 != UInt8(ascii: ",") }
        guard let sequence = AuditHead.number(digits) else { return nil }
        var rest = line
        guard Self.remove(Self.end[...], from: &rest), let last = Self.removeHash(from: &rest) else { return nil }
        // The last hash is the signature, if there is one.
        var (hash, signature): (String, String?) = (last, nil)
        if Self.remove(Self.signatureName[...], from: &rest) {
            guard let value = Self.removeHash(from: &rest) else { return nil }
            (hash, signature) = (value, last)
        }
        guard Self.remove(Self.hashName[...], from: &rest) else { return nil }
        // The quotation mark at the end of `prev` belongs to what is hashed.
        let hashed = line[...rest.endIndex]
        guard let previous = Self.removeHash(from: &rest), Self.remove(Self.previousName[...], from: &rest) else {
            return nil
        }
        return Link(
            head: AuditHead(sequence: sequence, hash: hash, signature: signature),
            previousHash: previous,
            keyID: signature == nil ? nil : Self.keyID(at: rest),
            isUnchanged: Self.hash(of: hashed) == hash
        )
    }

    /// Whether an entry is about the log itself, which its third member says.
    static func isAboutLog(_ line: [UInt8]) -> Bool {
        // The number and the time before have at most 65 bytes.
        String(decoding: line.prefix(80), as: UTF8.self).contains(#","kind":"log","#)
    }

    /// The id of the key, which stands before `prev`.
    private static func keyID(at end: ArraySlice<UInt8>) -> String? {
        guard end.last == UInt8(ascii: "\"") else { return nil }
        let id = end.dropLast().suffix(8)
        guard id.allSatisfy(AuditHead.isDigit), end.dropLast(9).suffix(Self.keyName.count).elementsEqual(Self.keyName)
        else { return nil }
        return String(decoding: id, as: UTF8.self)
    }

    private static func remove(_ end: ArraySlice<UInt8>, from line: inout ArraySlice<UInt8>) -> Bool {
        guard line.suffix(end.count).elementsEqual(end) else { return false }
        line.removeLast(end.count)
        return true
    }

    private static func removeHash(from line: inout ArraySlice<UInt8>) -> String? {
        let digits = line.suffix(AuditHead.hashLength)
        guard digits.count == AuditHead.hashLength, digits.allSatisfy(AuditHead.isDigit) else { return nil }
        line.removeLast(AuditHead.hashLength)
        return String(decoding: digits, as: UTF8.self)
    }
}
