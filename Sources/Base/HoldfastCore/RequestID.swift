// SPDX-License-Identifier: Apache-2.0

/// The id of a lock request and of the grant that results from it.
///
/// It consists of 128 random bits. The full id is secret, because it allows its holder to renew and release the grant.
/// ``description`` and ``reference`` contain only the first 32 bits; ``secret`` and the encoded form contain all of
/// them. A repeated request keeps its id, which makes requests idempotent.
public struct RequestID: Sendable, Hashable {
    package let high: UInt64
    package let low: UInt64

    /// Creates an id from two random words.
    package init(high: UInt64, low: UInt64) {
        self.high = high
        self.low = low
    }

    /// Creates an id with a random number generator.
    ///
    /// - Parameter generator: The generator. In production its numbers must be unpredictable.
    public init(using generator: inout some RandomNumberGenerator) {
        self.init(high: generator.next(), low: generator.next())
    }

    /// Parses a ``secret``.
    ///
    /// - Parameter secret: 32 lower-case hexadecimal digits.
    public init?(secret: some StringProtocol) {
        // The bytes of an unknown kind of string would be read through a protocol, one by one.
        let digits = String(secret).utf8
        guard digits.count == 32, let high = Hex.word(digits.prefix(16)), let low = Hex.word(digits.suffix(16)) else {
            return nil
        }
        self.init(high: high, low: low)
    }

    /// All 128 bits as 32 lower-case hexadecimal digits.
    ///
    /// Do not log this value.
    public var secret: String { Hex.text(of: self.high, self.low) }

    /// The first eight digits, which distinguish requests in a list but do not allow a release.
    public var reference: String { String(Hex.text(of: self.high).prefix(8)) }
}

extension RequestID {
    /// Hashes half of the bits, because all of them are random.
    public func hash(into hasher: inout Hasher) { hasher.combine(self.low) }

    /// Returns the bits without further mixing.
    ///
    /// They are already random, and each lock looks up its id about ten times.
    public func _rawHashValue(seed: Int) -> Int { Int(truncatingIfNeeded: self.low) ^ seed }
}

extension RequestID: CustomStringConvertible, Codable {
    /// The same as ``reference``.
    public var description: String { self.reference }

    /// Decodes the secret from a single string.
    public init(from decoder: any Decoder) throws {
        let container = try decoder.singleValueContainer()
        guard let id = RequestID(secret: try container.decode(String.self)) else {
            throw DecodingError.dataCorruptedError(in: container, debugDescription: "not the id of a grant")
        }
        self = id
    }

    /// Encodes the secret as a single string.
    public func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        try container.encode(self.secret)
    }
}
