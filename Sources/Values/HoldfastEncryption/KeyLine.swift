// SPDX-License-Identifier: Apache-2.0

#if Encryption
import HoldfastSystem
import HoldfastTiers
import HoldfastCore

/// One line of a file of keys: the id, and in any order algorithm, role, time and secret; or a comment.
struct KeyLine: Sendable {
    /// The key, unless the line is empty or a comment.
    private(set) var entry: KeyFile.Entry?
    /// The line as it is in the file.
    private(set) var text: String

    private static let form = "a line is ID ALGORITHM ROLE KEY, such as 1f3a9c02 xaes-256-gcm primary BASE64"

    /// Reads a line.
    ///
    /// - Throws: ``KeyRingError`` without a source and line. It quotes no words of the line, because each may be a secret.
    init(_ text: String) throws(KeyRingError) {
        self.text = text
        let content = text.unicodeScalars.prefix { $0 != "#" }
        var fields = content.split(whereSeparator: Self.isSeparator).map { String($0) }[...]
        guard let first = fields.popFirst() else { return }
        guard let id = Self.id(first) else {
            throw KeyRingError("the first word is not the id of a key, which has 8 hexadecimal digits; \(Self.form)")
        }
        var algorithm: EncryptionAlgorithm?
        var role: KeyFile.Role?
        var since: Date?
        var unknown: [(position: Int, field: String)] = []
        for (position, field) in zip(2..., fields) {
            if algorithm == nil, let found = Self.algorithm(field) {
                algorithm = found
            } else if role == nil, let found = KeyFile.Role(rawValue: field.lowercased()) {
                role = found
            } else if since == nil, let found = Self.time(field) {
                since = found
            } else {
                unknown.append((position, field))
            }
        }
        let secrets = unknown.compactMap { Self.bytes($0.field) }
        guard let word = unknown.first else { throw KeyRingError("the secret is missing; \(Self.form)") }
        if unknown.count > 1 {
            let stray = unknown.first { Self.bytes($0.field)?.count != EncryptionAlgorithm.keyLength } ?? word
            throw KeyRingError(
                "word \(stray.position) is no algorithm (\(Self.names(of: EncryptionAlgorithm.self))), no role "
                    + "(\(Self.names(of: KeyFile.Role.self))) and no time (2026-01-31T12:00:00Z); correct or remove it"
            )
        }
        guard let bytes = secrets.first else {
            throw KeyRingError("word \(word.position) is not a secret in base64; \(KeyRingError.newKeyStep)")
        }
        let key = try EncryptionKey(id: id, algorithm: algorithm ?? .xaes256GCM, bytes: bytes)
        self.entry = KeyFile.Entry(key: key, role: role ?? .previous, since: since)
    }

    /// Creates an empty line or a comment.
    init(comment text: String) { self.text = text }

    /// Creates a line for a key.
    init(_ entry: KeyFile.Entry, comment: String = "") {
        let words = [
            SealedValue.text(ofKeyID: entry.key.id), entry.key.algorithm.rawValue, entry.role.rawValue,
            entry.since?.formatted(.iso8601), entry.key.base64, comment.isEmpty ? nil : comment,
        ]
        self.entry = entry
        self.text = words.compactMap(\.self).joined(separator: " ")
    }

    /// The line with another role of its key; a comment behind the key stays.
    func changing(to role: KeyFile.Role, at time: Date) -> KeyLine {
        guard let entry = self.entry else { return self }
        let comment = String(self.text.unicodeScalars.drop { $0 != "#" })
        return KeyLine(KeyFile.Entry(key: entry.key, role: role, since: time), comment: comment)
    }

    /// Whether a character can stand between words: blanks, quotation marks, and what editors insert invisibly.
    private static func isSeparator(_ scalar: Unicode.Scalar) -> Bool {
        switch scalar.properties.generalCategory {
        case .control, .format, .initialPunctuation, .finalPunctuation, .openPunctuation: true
        default: scalar.properties.isWhitespace || ["\"", "'", "`"].contains(scalar)
        }
    }

    private static func id(_ field: String) -> UInt32? {
        let digits = field.hasPrefix("0x") ? field.dropFirst(2) : field[...]
        guard digits.utf8.count == 8, digits.allSatisfy(\.isHexDigit) else { return nil }
        return UInt32(digits, radix: 16)
    }

    private static func algorithm(_ field: String) -> EncryptionAlgorithm? {
        func plain(_ name: String) -> String { name.lowercased().filter { $0 != "-" && $0 != "_" } }
        return EncryptionAlgorithm.allCases.first { plain($0.rawValue) == plain(field) }
    }

    /// Reads a time of ISO 8601; a day without a time means its end.
    private static func time(_ field: String) -> Date? {
        guard field.contains("-"), field.contains(":") || field.utf8.count == 10 else { return nil }
        return try? Date(field.contains(":") ? field : field + "T23:59:59Z", strategy: .iso8601)
    }

    /// Decodes base64 of both alphabets, with or without padding, and 64 hexadecimal digits.
    private static func bytes(_ field: String) -> [UInt8]? {
        if let bytes = Hex.bytes(of: field), bytes.count == EncryptionAlgorithm.keyLength { return bytes }
        var plain = field.replacing("-", with: "+").replacing("_", with: "/")
        while plain.hasSuffix("=") { plain.removeLast() }
        plain += String(repeating: "=", count: (4 - plain.utf8.count % 4) % 4)
        return Data(base64Encoded: plain).map { Array($0) }
    }

    private static func names<Name: CaseIterable & RawRepresentable<String>>(of type: Name.Type) -> String {
        type.allCases.map(\.rawValue).joined(separator: ", ")
    }
}
#endif
