// SPDX-License-Identifier: Apache-2.0

/// A number that increases with every grant of a resource, so that the resource can reject outdated writes.
///
/// A lease alone does not guarantee exclusion, because a holder can be paused beyond its deadline without noticing. The
/// system that is written to can compare tokens and reject the late write (see `FencedStore`). The token stays the same
/// through re-entry and downgrades, and is new after an upgrade. It is below 2^53, so that numbers in Lua and JSON
/// represent it exactly.
public struct FencingToken: Sendable, Hashable, Comparable, Codable, RawRepresentable, CustomStringConvertible {
    /// The number.
    public let rawValue: UInt64

    /// Creates a token from a number.
    public init(rawValue: UInt64) { self.rawValue = rawValue }

    /// The number as a signed integer, which database drivers bind as `bigint`.
    ///
    /// It is exact for every token of a store. A larger number than `Int64.max` becomes that.
    public var int64Value: Int64 { Int64(clamping: self.rawValue) }

    /// A token that is lower than all tokens of a store.
    public static let zero = FencingToken(rawValue: 0)

    /// Compares two tokens; the token of the later grant is greater.
    public static func < (left: FencingToken, right: FencingToken) -> Bool { left.rawValue < right.rawValue }

    /// The number in decimal digits.
    public var description: String { String(self.rawValue) }

    /// Decodes the number.
    public init(from decoder: any Decoder) throws {
        self.rawValue = try decoder.singleValueContainer().decode(UInt64.self)
    }

    /// Encodes the number.
    public func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        try container.encode(self.rawValue)
    }
}

/// The check that a resource makes before it accepts a write.
///
/// A write is accepted if its token is at least as high as the highest one accepted so far. A holder can therefore
/// write many times with the same token, and an earlier holder can no longer write.
public struct Fence: Sendable, Hashable, Codable {
    /// The highest token accepted so far.
    public private(set) var highest: FencingToken

    /// Creates a fence that has accepted tokens up to `highest`.
    public init(highest: FencingToken = .zero) { self.highest = highest }

    /// Accepts or rejects a write.
    ///
    /// - Parameter token: The token of the write.
    /// - Throws: ``LockError`` with code ``LockError/Code/fenced`` when a higher token was accepted before.
    public mutating func admit(_ token: FencingToken) throws(LockError) { try self.admit(token, of: "write") }

    /// Accepts or rejects a fenced read, after which lower tokens are rejected as after a write.
    ///
    /// - Parameter token: The token of the read.
    /// - Throws: ``LockError`` with code ``LockError/Code/fenced`` when a higher token was accepted before.
    public mutating func admitRead(_ token: FencingToken) throws(LockError) { try self.admit(token, of: "read") }

    private mutating func admit(_ token: FencingToken, of access: String) throws(LockError) {
        guard token >= self.highest else {
            throw LockError(.fenced, "the \(access) carries token \(token), but \(self.highest) was already accepted")
        }
        self.highest = token
    }
}
