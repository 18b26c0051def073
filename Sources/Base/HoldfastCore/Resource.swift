// SPDX-License-Identifier: Apache-2.0

/// The name of a resource that can be locked.
///
/// A name is UTF-8 text of 1 to 512 bytes without control characters and braces. Control characters could harm
/// terminals and logs. Braces determine the hash slot of a Redis key, and all keys of one lock must be in the same
/// slot. Two names are equal only if their UTF-8 bytes are equal: a composed `é` and a decomposed `é` are two different
/// names, here and in every store.
///
/// ```swift
/// try await locks.withLock("invoices/\(id)") { … }    // any text is accepted: braces become %7B and %7D
/// let upload = try Resource(pathFromUser)            // throws an error if the text is not a valid name
/// let safe = Resource(escaping: "a{b}")              // "a%7Bb%7D"; a percent sign becomes %25
/// ```
///
/// A string literal that is a valid name is used unchanged. Any other literal is escaped as by ``init(escaping:)``, so
/// that an interpolated value can never stop the program.
public struct Resource: Sendable, Hashable, Comparable {
    /// The largest length of a name in bytes.
    ///
    /// It is long enough for file paths, and short enough for a key and a table column.
    public static let maximumLength = 512

    /// The name as text.
    public let name: String
    /// The hash of the bytes.
    ///
    /// It is computed once, because each lock looks up its resource several times.
    private let hash: Int
    /// Whether the name is ASCII.
    ///
    /// ASCII names are compared with a single `memcmp`, others byte by byte.
    private let isASCII: Bool
    /// Why different things can have got this name from their literals; it is no part of the name.
    package let ambiguity: Ambiguity?

    /// Creates a resource from a name that was already validated.
    init(checked name: String, ambiguity: Ambiguity? = nil) {
        self.name = name
        self.ambiguity = ambiguity
        var hasher = Hasher()
        var isASCII = true
        var bytes = name
        bytes.withUTF8 { buffer in
            unsafe hasher.combine(bytes: UnsafeRawBufferPointer(buffer))
            isASCII = unsafe buffer.allSatisfy { $0 < 0x80 }
        }
        self.hash = hasher.finalize()
        self.isASCII = isASCII
    }

    /// Creates a resource after validating its name.
    ///
    /// - Parameter name: The name.
    /// - Throws: ``LockError`` with code ``LockError/Code/invalidResource``. The message says which rule the name
    ///   violates and how to escape it.
    public init(_ name: String) throws(LockError) {
        if let problem = Self.problem(with: name) {
            throw LockError(.invalidResource, "\(problem); Resource(escaping:) makes a valid name from any text")
        }
        self.init(checked: name)
    }

    /// Creates a resource from any text by percent-encoding the characters that a name must not contain.
    ///
    /// Control characters, braces and percent signs become `%XX`. Different strings result in different names. A result
    /// that is longer than ``maximumLength`` is truncated and ends with a 64-bit FNV-1a hash of the whole string. Two
    /// long strings that were constructed to collide can therefore have the same name; do not use this function for
    /// long untrusted input. An empty string becomes `%`.
    ///
    /// - Parameter text: Any text.
    public init(escaping text: String) {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(text.utf8.count)
        for scalar in text.unicodeScalars {
            let mustEscape = Self.isControl(scalar) || scalar == "%" || scalar == "{" || scalar == "}"
            for byte in scalar.utf8 {
                if mustEscape {
                    bytes.append(UInt8(ascii: "%"))
                    bytes.append(Hex.digit(byte >> 4))
                    bytes.append(Hex.digit(byte & 0xF))
                } else {
                    bytes.append(byte)
                }
            }
        }
        if bytes.isEmpty { bytes = [UInt8(ascii: "%")] }
        if bytes.count > Self.maximumLength {
            let hash = Hex.text(of: FNV1a.hash(text.utf8))
            // Truncate at the start of a character, because a part of a character is not valid UTF-8.
            var end = Self.maximumLength - hash.utf8.count - 2
            while end > 0, bytes[end] & 0xC0 == 0x80 { end -= 1 }
            bytes.removeSubrange(end...)
            // No other name contains a tilde after a percent sign.
            bytes.append(contentsOf: "%~".utf8)
            bytes.append(contentsOf: hash.utf8)
        }
        self.init(checked: String(decoding: bytes, as: UTF8.self))
    }

    /// Returns a description of the rule that a name violates, or `nil` when the name is valid.
    static func problem(with name: String) -> String? {
        let bytes = name.utf8
        if bytes.isEmpty { return "a resource name cannot be empty" }
        if bytes.count > maximumLength {
            return "a resource name has \(bytes.count) bytes; the limit is \(maximumLength)"
        }
        for scalar in name.unicodeScalars {
            if isControl(scalar) {
                return "a resource name contains the control character U+00\(Hex.text(of: UInt8(scalar.value)))"
            }
            if scalar == "{" || scalar == "}" { return "a resource name contains a brace" }
        }
        return nil
    }

    /// Whether a character is a C0 or C1 control character, or DEL.
    static func isControl(_ scalar: Unicode.Scalar) -> Bool {
        scalar.value < 0x20 || (0x7F...0x9F).contains(scalar.value)
    }

    /// Compares the bytes of two names.
    public static func < (left: Resource, right: Resource) -> Bool {
        guard left.isASCII, right.isASCII else { return left.name.utf8.lexicographicallyPrecedes(right.name.utf8) }
        return left.name < right.name
    }

    /// Compares the bytes of two names.
    public static func == (left: Resource, right: Resource) -> Bool {
        guard left.hash == right.hash, left.isASCII == right.isASCII else { return false }
        return left.isASCII ? left.name == right.name : left.name.utf8.elementsEqual(right.name.utf8)
    }

    /// Hashes the bytes of the name.
    public func hash(into hasher: inout Hasher) { hasher.combine(self.hash) }

    /// Returns the hash without a second round of mixing.
    ///
    /// The hash already contains this process' random seed, and each lock looks up its resource about ten times.
    public func _rawHashValue(seed: Int) -> Int { self.hash ^ seed }
}

extension Resource: CustomStringConvertible {
    /// The name as text.
    public var description: String { self.name }
}

extension Resource: Codable {
    /// Decodes a name from a single string and validates it.
    public init(from decoder: any Decoder) throws {
        try self.init(try decoder.singleValueContainer().decode(String.self))
    }

    /// Encodes the name as a single string.
    public func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        try container.encode(self.name)
    }
}
