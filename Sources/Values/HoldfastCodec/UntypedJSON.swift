// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem
import HoldfastTiers

/// A JSON value that encodes itself in another format, or throws if that would change it.
///
/// `{"$binary":"AQI="}` stands for `Data`, `{"$timestamp":"2026-12-21T07:00:00Z"}` for a `Date`, and `{"$double":"nan"}`
/// for a number that JSON lacks, as in ``MessagePackValue/description``.
package struct UntypedJSON: Encodable, Sendable {
    /// The depth that the decoders of this module read by default.
    private static let maximumDepth = 128

    private let document: JSONDocument
    private var index = 0

    /// Reads a value.
    ///
    /// - Throws: `EncodingError`.
    package init(_ bytes: [UInt8]) throws {
        do {
            self.document = try JSONDocument(bytes, rules: JSONRules(maximumDepth: Self.maximumDepth))
        } catch {
            throw Self.failure(error.message)
        }
    }

    /// Encodes the value.
    ///
    /// - Throws: `EncodingError`, whose description never contains the value.
    package func encode(to encoder: any Encoder) throws {
        try self.document.withView { view in
            let entry = view[self.index]
            let children = view.children(of: self.index)
            let scalar: any Encodable
            switch entry.kind {
            case .null: scalar = Bool?.none
            case .no, .yes: scalar = entry.kind == .yes
            case .string: scalar = view.string(at: self.index)
            case .number: scalar = try Self.number(view.content(of: entry))
            case .array: return try children.map(self.value).encode(to: encoder)
            case .object:
                guard let name = children.first, let special = try Self.special(at: name, in: view) else {
                    return try self.encode(members: children.map { (view.string(at: $0), $0 + 1) }, to: encoder)
                }
                guard children.count == 1 else {
                    throw Self.failure("\(view.string(at: name)) has other members beside it")
                }
                scalar = special
            }
            var container = encoder.singleValueContainer()
            if entry.kind == .null { try container.encodeNil() } else { try container.encode(scalar) }
        }
    }

    private func encode(members: [(name: String, index: Int)], to encoder: any Encoder) throws {
        guard Set(members.map(\.name)).count == members.count else { throw Self.failure("a member appears twice") }
        var container = encoder.container(keyedBy: AnyCodingKey.self)
        for (name, index) in members {
            try container.encode(self.value(at: index), forKey: AnyCodingKey(stringValue: name))
        }
    }

    private func value(at index: Int) -> UntypedJSON {
        var value = self
        value.index = index
        return value
    }

    private static func number(_ digits: UnsafeRawBufferPointer) throws -> any Encodable {
        let text = String(decoding: digits, as: UTF8.self)
        if let integer = Int64(text) { return integer }
        if let integer = UInt64(text) { return integer }
        guard text.contains(where: ".eE".contains), let double = DecimalDigits.exactDouble(text) else {
            throw Self.failure("a number does not fit into 64 bits without rounding")
        }
        return double
    }

    /// The value that an object with this first member stands for; `nil` for an ordinary object.
    private static func special(at member: Int, in view: JSONView) throws -> (any Encodable)? {
        let (name, text) = (view.string(at: member), view.string(at: member + 1))
        let value: (any Encodable)?
        switch name {
        case "$binary": value = Data(base64Encoded: text)
        case "$double": value = Double(text)
        case "$timestamp": value = Self.date(text)
        case "$extension": value = nil
        default: return nil
        }
        guard let value, view[member + 1].kind == .string else {
            throw Self.failure("the value of \(name) is not valid or not supported")
        }
        return value
    }

    /// Reads a time in UTC that exists.
    private static func date(_ text: String) -> Date? {
        guard let match = text.wholeMatch(of: /([0-9-]{10}T[0-9:]{8})(\.[0-9]+)?Z/) else { return nil }
        let whole = "\(match.1)Z"
        // The parser takes the 31st of February for a day in March.
        return Date(exactISO8601: whole)?.formatted(.iso8601) == whole ? Date(exactISO8601: text) : nil
    }

    private static func failure(_ reason: String) -> EncodingError {
        .invalidValue("JSON", EncodingError.Context(codingPath: [], debugDescription: reason))
    }
}
