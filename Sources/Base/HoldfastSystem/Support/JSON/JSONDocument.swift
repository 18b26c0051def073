// SPDX-License-Identifier: Apache-2.0

/// A value of a JSON document, or the name of a property, which is a string before its value.
@usableFromInline package struct JSONEntry: Sendable {
    /// What a value is.
    @usableFromInline package enum Kind: UInt8, Sendable {
        case null
        case no
        case yes
        case number
        case string
        case array
        case object
    }

    package let kind: Kind
    /// Whether the string had escapes, so that its content lies in ``JSONView/unescaped``.
    @usableFromInline var isUnescaped = false
    /// Where the digits of a number or the content of a string start.
    @usableFromInline package var start: UInt32 = 0
    /// The number of bytes of a number or string, of elements of an array, or of properties of an object.
    @usableFromInline package var count: UInt32 = 0
    /// The index of the entry after the value and all that it contains.
    package var next: UInt32 = 0
}

/// A document that was read, whose memory stays where it is while this view is used.
///
/// The entries are in the order of the document; the one at index 0 is the whole value.
@usableFromInline package struct JSONView {
    @usableFromInline package let bytes: UnsafeRawBufferPointer
    /// The content of strings that had escapes.
    @usableFromInline let unescaped: UnsafeRawBufferPointer
    @usableFromInline package let entries: UnsafeBufferPointer<JSONEntry>

    @usableFromInline
    init(bytes: UnsafeRawBufferPointer, unescaped: UnsafeRawBufferPointer, entries: UnsafeBufferPointer<JSONEntry>) {
        self.bytes = bytes
        self.unescaped = unescaped
        self.entries = entries
    }

    /// Reads a document without copying it.
    ///
    /// - Parameters:
    ///   - bytes: One JSON value.
    ///   - rules: The limits.
    ///   - body: Uses the document.
    /// - Returns: The result of `body`.
    /// - Throws: ``JSONSyntaxError``.
    @inlinable package static func read<Result>(
        _ bytes: UnsafeRawBufferPointer,
        rules: JSONRules,
        body: (JSONView) -> Result
    ) throws(JSONSyntaxError) -> Result {
        let (entries, unescaped) = try Self.parts(of: bytes, rules: rules)
        return unescaped.withUnsafeBytes { unescaped in
            entries.withUnsafeBufferPointer { body(JSONView(bytes: bytes, unescaped: unescaped, entries: $0)) }
        }
    }

    @usableFromInline
    static func parts(
        of bytes: UnsafeRawBufferPointer,
        rules: JSONRules
    ) throws(JSONSyntaxError) -> (entries: [JSONEntry], unescaped: [UInt8]) {
        var reader = JSONReader(bytes, rules: rules)
        try reader.readDocument()
        return (reader.entries, reader.unescaped)
    }

    @inlinable @inline(__always)
    package subscript(index: Int) -> JSONEntry { self.entries[index] }

    /// The digits of a number, or the content of a string in UTF-8.
    @inlinable @inline(__always)
    package func content(of entry: JSONEntry) -> UnsafeRawBufferPointer {
        let source = entry.isUnescaped ? self.unescaped : self.bytes
        let start = Int(entry.start)
        return UnsafeRawBufferPointer(rebasing: source[start..<(start + Int(entry.count))])
    }

    /// A string, or an empty one for other values.
    package func string(at index: Int) -> String {
        let entry = self[index]
        return entry.kind == .string ? String(decoding: self.content(of: entry), as: UTF8.self) : ""
    }

    /// The entries of the elements of an array, or of the names of the properties of an object.
    package func children(of index: Int) -> [Int] {
        let entry = self[index]
        guard entry.kind == .array || entry.kind == .object else { return [] }
        var children: [Int] = []
        var child = index + 1
        for _ in 0..<entry.count {
            children.append(child)
            child = Int(self[entry.kind == .object ? child + 1 : child].next)
        }
        return children
    }
}

/// A document that owns its memory.
package struct JSONDocument: Sendable {
    private let bytes: [UInt8]
    private let unescaped: [UInt8]
    private let entries: [JSONEntry]
    /// The bytes of each entry as it is written; empty without ``JSONRules/recordsRanges``.
    package let ranges: [Range<Int>]

    /// Reads a document.
    ///
    /// - Parameters:
    ///   - bytes: One JSON value.
    ///   - rules: The limits.
    /// - Throws: ``JSONSyntaxError``.
    package init(_ bytes: [UInt8], rules: JSONRules) throws(JSONSyntaxError) {
        let result = bytes.withUnsafeBytes { bytes in
            Result { () throws(JSONSyntaxError) in
                var reader = JSONReader(bytes, rules: rules)
                try reader.readDocument()
                return reader
            }
        }
        let reader = try result.get()
        (self.bytes, self.unescaped) = (bytes, reader.unescaped)
        (self.entries, self.ranges) = (reader.entries, reader.ranges)
    }

    /// Gives access to the document.
    package func withView<Result>(_ body: (JSONView) throws -> Result) rethrows -> Result {
        try self.bytes.withUnsafeBytes { bytes in
            try self.unescaped.withUnsafeBytes { unescaped in
                try self.entries.withUnsafeBufferPointer { entries in
                    try body(JSONView(bytes: bytes, unescaped: unescaped, entries: entries))
                }
            }
        }
    }
}
