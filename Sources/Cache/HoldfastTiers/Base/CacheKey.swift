// SPDX-License-Identifier: Apache-2.0

public import HoldfastSystem

/// A key with a string form, which names it in a shared tier and is compared with prefixes.
///
/// Different keys must have different strings, in every process and every version of the program: use an identifier,
/// not `description`. Equal keys share one entry in a shared tier, also when their strings use different Unicode forms
/// (`é` as one scalar or two).
public protocol CacheKey: Hashable, Sendable {
    /// The text of the key; at most `CacheLimits.maximumKey` bytes in a shared tier.
    var cacheKey: String { get }

    /// Creates a key from its text; returns `nil` when the text is not that of a key.
    ///
    /// Messages from other processes name keys by their strings.
    init?(cacheKey: String)
}

extension String: CacheKey {
    /// The string itself.
    public var cacheKey: String { self }

    /// Creates the same string.
    public init?(cacheKey: String) { self = cacheKey }
}

extension CacheKey where Self: FixedWidthInteger {
    /// The number in decimal.
    public var cacheKey: String { String(self) }

    /// Creates a number from its decimal form.
    public init?(cacheKey: String) {
        guard let number = Self(cacheKey), String(number) == cacheKey else { return nil }
        self = number
    }
}

extension Int: CacheKey {}
extension Int64: CacheKey {}
extension Int32: CacheKey {}
extension UInt: CacheKey {}
extension UInt64: CacheKey {}
extension UInt32: CacheKey {}

extension UUID: CacheKey {
    /// The UUID in lower case, as PostgreSQL and Python write it.
    public var cacheKey: String { self.uuidString.lowercased() }

    /// Creates a UUID from its text, in either case.
    public init?(cacheKey: String) { self.init(uuidString: cacheKey) }
}

extension CacheKey where Self: RawRepresentable, RawValue: CacheKey {
    /// The text of the raw value.
    public var cacheKey: String { self.rawValue.cacheKey }

    /// Creates a key from the text of its raw value.
    public init?(cacheKey: String) {
        guard let rawValue = RawValue(cacheKey: cacheKey) else { return nil }
        self.init(rawValue: rawValue)
    }
}
