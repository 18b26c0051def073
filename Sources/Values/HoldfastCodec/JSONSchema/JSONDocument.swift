// SPDX-License-Identifier: Apache-2.0

/// A value of a JSON document, or the name of a property, which is a text in front of its value.
struct JSONEntry: Sendable {
    /// What a value is.
    enum Kind: UInt8, Sendable {
        case null
        case no
        case yes
        case number
        case text
        case array
        case object
    }

    let kind: Kind
    /// Whether the text had escapes, so that its content lies in ``JSONView/unescaped``.
    var isUnescaped = false
    /// Where the digits of a number or the content of a text start.
    var start: UInt32 = 0
    /// The number of bytes of a number or text, of elements of an array, or of properties of an object.
    var count: UInt32 = 0
    /// The index of the entry behind the value and all that it contains.
    var next: UInt32 = 0
}

/// A document that was read, whose memory stays where it is while this view is used.
struct JSONView {
    let bytes: UnsafeRawBufferPointer
    /// The content of texts that had escapes.
    let unescaped: UnsafeRawBufferPointer
    let entries: UnsafeBufferPointer<JSONEntry>

    @inline(__always)
    subscript(index: Int) -> JSONEntry { self.entries[index] }

    /// The digits of a number, or the content of a text in UTF-8.
    @inline(__always)
    func content(of entry: JSONEntry) -> UnsafeRawBufferPointer {
        let source = entry.isUnescaped ? self.unescaped : self.bytes
        let start = Int(entry.start)
        return UnsafeRawBufferPointer(rebasing: source[start..<(start + Int(entry.count))])
    }

    /// A text, or an empty one for other values.
    func text(at index: Int) -> String {
        let entry = self[index]
        return entry.kind == .text ? String(decoding: self.content(of: entry), as: UTF8.self) : ""
    }

    /// The entries of the elements of an array, or of the names of the properties of an object.
    func children(of index: Int) -> [Int] {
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

    /// The JSON Pointer of a value, or of the property that a name belongs to.
    ///
    /// Searched from the start of the document, which only messages need.
    func pointer(to target: Int) -> String {
        var pointer = ""
        var index = 0
        while index < target {
            let isObject = self[index].kind == .object
            guard isObject || self[index].kind == .array else { break }
            var (child, position) = (index + 1, 0)
            while true {
                let value = isObject ? child + 1 : child
                if target < Int(self[value].next) {
                    pointer += "/"
                    pointer += isObject ? JSONExcerpt.pointerToken(of: self.text(at: child)) : "\(position)"
                    if target == child { return pointer }
                    index = value
                    break
                }
                child = Int(self[value].next)
                position += 1
            }
        }
        return pointer
    }
}

/// A document that owns its memory.
struct JSONDocument: Sendable {
    private let bytes: [UInt8]
    private let unescaped: [UInt8]
    private let entries: [JSONEntry]

    /// Reads a document.
    ///
    /// - Parameters:
    ///   - bytes: One JSON value.
    ///   - maximumDepth: How many arrays and objects may be nested in each other.
    /// - Throws: ``JSONSyntaxError``.
    init(_ bytes: [UInt8], maximumDepth: Int) throws {
        let reader = try bytes.withUnsafeBytes { bytes in
            var reader = JSONReader(bytes, maximumDepth: maximumDepth)
            try reader.readDocument()
            return reader
        }
        self.bytes = bytes
        self.unescaped = reader.unescaped
        self.entries = reader.entries
    }

    /// Gives access to the document.
    func withView<Result>(_ body: (JSONView) throws -> Result) rethrows -> Result {
        try self.bytes.withUnsafeBytes { bytes in
            try self.unescaped.withUnsafeBytes { unescaped in
                try self.entries.withUnsafeBufferPointer { entries in
                    try body(JSONView(bytes: bytes, unescaped: unescaped, entries: entries))
                }
            }
        }
    }
}
