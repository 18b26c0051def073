// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// The kind, size and offset of a value, read from its first bytes.
struct MessagePackHeader {
    enum Kind: UInt8 {
        case null
        case truth
        case integer
        case float
        case text
        case binary
        case array
        case map
        case ext

        /// The kind in a message.
        var words: String {
            switch self {
            case .null: "nil"
            case .truth: "a boolean"
            case .integer: "an integer"
            case .float: "a floating-point number"
            case .text: "text"
            case .binary: "binary data"
            case .array: "an array"
            case .map: "a map"
            case .ext: "an extension"
            }
        }
    }

    let kind: Kind
    /// The number of bytes before the content.
    let size: Int
    /// The number of bytes of the content, of elements of an array, or of entries of a map.
    let count: Int

    @inline(__always)
    init(_ kind: Kind, size: Int, count: Int = 0) {
        self.kind = kind
        self.size = size
        self.count = count
    }

    /// Reads a header, if the document does not end inside of it and it has not the byte `c1`, which has no meaning.
    ///
    /// - Parameters:
    ///   - bytes: The document.
    ///   - offset: Where the value starts, before the end of the document.
    @inline(__always)
    init?(in bytes: UnsafeRawBufferPointer, at offset: Int) {
        let first = bytes[offset]
        switch first {
        case 0x00...0x7f, 0xe0...0xff: self.init(.integer, size: 1)
        case 0x80...0x8f: self.init(.map, size: 1, count: Int(first & 0x0f))
        case 0x90...0x9f: self.init(.array, size: 1, count: Int(first & 0x0f))
        case 0xa0...0xbf: self.init(.text, size: 1, count: Int(first & 0x1f))
        case 0xc0: self.init(.null, size: 1)
        case 0xc2, 0xc3: self.init(.truth, size: 1)
        case 0xca, 0xcb: self.init(.float, size: 1, count: first == 0xca ? 4 : 8)
        case 0xcc...0xd3: self.init(.integer, size: 1, count: 1 << Int(first & 3))
        case 0xd4...0xd8: self.init(.ext, size: 2, count: 1 << Int(first - 0xd4))
        case 0xc4...0xc6: self.init(.binary, in: bytes, at: offset, width: 1 << Int(first - 0xc4))
        case 0xc7...0xc9: self.init(.ext, in: bytes, at: offset, width: 1 << Int(first - 0xc7))
        case 0xd9...0xdb: self.init(.text, in: bytes, at: offset, width: 1 << Int(first - 0xd9))
        case 0xdc, 0xdd: self.init(.array, in: bytes, at: offset, width: first == 0xdc ? 2 : 4)
        case 0xde, 0xdf: self.init(.map, in: bytes, at: offset, width: first == 0xde ? 2 : 4)
        default: return nil
        }
    }

    @inline(__always)
    private init?(_ kind: Kind, in bytes: UnsafeRawBufferPointer, at offset: Int, width: Int) {
        let size = 1 + width
        guard bytes.count - offset >= size else { return nil }
        let count =
            switch width {
            case 1: Int(bytes[offset + 1])
            case 2: Int(UInt16(bigEndian: bytes.loadUnaligned(fromByteOffset: offset + 1, as: UInt16.self)))
            default: Int(UInt32(bigEndian: bytes.loadUnaligned(fromByteOffset: offset + 1, as: UInt32.self)))
            }
        self.init(kind, size: kind == .ext ? size + 1 : size, count: count)
    }
}

/// A document whose structure has been checked once, from its first to its last byte.
///
/// The check finds the end of each container, so that later reads skip containers without reading them again.
final class MessagePackDocument {
    /// An array or a map of the document.
    struct Container {
        let start: UInt32
        /// The number of elements or entries.
        let count: UInt32
        /// Where the container ends; 0 while that is not known.
        var end: UInt32 = 0
        /// The index of the first container that starts behind this one.
        var next: UInt32 = 0
    }

    /// Where a value starts, and the index of the first container that starts there or later.
    struct Position {
        var offset: UInt32
        var container: UInt32

        static let start = Position(offset: 0, container: 0)
    }

    let options: MessagePackDecoder
    let containers: [Container]
    /// The bytes, which belong to the caller of ``withDocument(_:options:_:)`` until that function returns.
    @exclusivity(unchecked) private(set) var bytes: UnsafeRawBufferPointer
    private var ownsBytes = false

    /// Checks the structure of a document.
    ///
    /// - Parameters:
    ///   - bytes: The document.
    ///   - options: The limits.
    /// - Throws: `DecodingError` if the bytes are not exactly one value, or nested too deeply.
    private init(_ bytes: UnsafeRawBufferPointer, options: MessagePackDecoder) throws {
        var containers: [Container] = []
        let fault = Self.scan(bytes, maximumDepth: options.maximumDepth, containers: &containers)
        self.bytes = bytes
        self.options = options
        self.containers = containers
        if let fault { throw self.damage(at: fault.offset, fault.reason) }
    }

    deinit { if self.ownsBytes { self.bytes.deallocate() } }

    /// Checks the structure of a document and reads from it.
    ///
    /// Decoders that a value keeps stay usable, since they get a copy of the bytes in the end.
    static func withDocument<Value>(
        _ bytes: ArraySlice<UInt8>,
        options: MessagePackDecoder,
        _ read: (MessagePackDocument) throws -> Value
    ) throws -> Value {
        try bytes.withUnsafeBytes { bytes in
            var document = try MessagePackDocument(bytes, options: options)
            defer { if !isKnownUniquelyReferenced(&document) { document.copyBytes() } }
            return try read(document)
        }
    }

    private func copyBytes() {
        let copy = UnsafeMutableRawBufferPointer.allocate(byteCount: self.bytes.count, alignment: 1)
        copy.copyMemory(from: self.bytes)
        (self.bytes, self.ownsBytes) = (UnsafeRawBufferPointer(copy), true)
    }

    private struct Fault {
        let offset: Int
        let reason: String
    }

    /// Finds all containers and their ends.
    private static func scan(
        _ bytes: UnsafeRawBufferPointer,
        maximumDepth: Int,
        containers: inout [Container]
    ) -> Fault? {
        guard bytes.count < Int(UInt32.max) else {
            return Fault(offset: 0, reason: "The document is longer than 4 GiB")
        }
        /// The containers around the current value, and how many values they still have after it.
        var open: [(index: Int, remaining: Int)] = []
        var (offset, remaining) = (0, 1)
        while true {
            while remaining == 0 {
                guard let container = open.popLast() else {
                    return offset == bytes.count
                        ? nil : Fault(offset: offset, reason: "There are more bytes after the end of the value")
                }
                containers[container.index].end = UInt32(truncatingIfNeeded: offset)
                containers[container.index].next = UInt32(truncatingIfNeeded: containers.count)
                remaining = container.remaining
            }
            remaining -= 1
            guard offset < bytes.count else { return Fault(offset: offset, reason: "A value is missing") }
            guard let header = MessagePackHeader(in: bytes, at: offset) else {
                let isUnknown = bytes[offset] == 0xc1
                return Fault(offset: offset, reason: isUnknown ? "The byte c1 is no value" : Self.truncation)
            }
            let left = bytes.count - offset - header.size
            if header.kind == .array || header.kind == .map {
                let values = header.kind == .map ? 2 * header.count : header.count
                guard values <= left else { return Fault(offset: offset, reason: Self.truncation) }
                guard open.count < maximumDepth else {
                    let reason = "The value is nested more than \(maximumDepth) levels deep"
                    return Fault(offset: offset, reason: reason)
                }
                open.append((containers.count, remaining))
                containers.append(
                    Container(
                        start: UInt32(truncatingIfNeeded: offset),
                        count: UInt32(truncatingIfNeeded: header.count)
                    )
                )
                offset += header.size
                remaining = values
            } else {
                guard header.count <= left else { return Fault(offset: offset, reason: Self.truncation) }
                offset += header.size + header.count
            }
        }
    }

    private static let truncation = "The document ends inside of the value"

    // MARK: - Positions

    /// The header of a value, which every value has since the document was checked.
    @inline(__always)
    func header(at position: Position) -> MessagePackHeader {
        MessagePackHeader(in: self.bytes, at: Int(position.offset)) ?? MessagePackHeader(.null, size: 1)
    }

    /// The position after a value.
    @inline(__always)
    func end(of position: Position) -> Position {
        let header = self.header(at: position)
        if header.kind == .array || header.kind == .map {
            let container = self.containers[Int(position.container)]
            return Position(offset: container.end, container: container.next)
        }
        let size = UInt32(truncatingIfNeeded: header.size + header.count)
        return Position(offset: position.offset + size, container: position.container)
    }

    /// The position of the first value in a container.
    @inline(__always)
    func content(of position: Position) -> Position {
        let size = UInt32(truncatingIfNeeded: self.header(at: position).size)
        return Position(offset: position.offset + size, container: position.container + 1)
    }

    /// The content of a string, binary value or extension.
    @inline(__always)
    func content(of header: MessagePackHeader, at position: Position) -> UnsafeRawBufferPointer {
        let start = Int(position.offset) + header.size
        return UnsafeRawBufferPointer(rebasing: self.bytes[start..<(start + header.count)])
    }

    // MARK: - Paths and errors

    /// Finds out which keys lead to a value, which is rare enough to search for it.
    func path(to offset: UInt32) -> [any CodingKey] {
        var path: [any CodingKey] = []
        var position = Position.start
        while position.offset < offset, Int(position.container) < self.containers.count,
            self.containers[Int(position.container)].start == position.offset
        {
            let container = self.containers[Int(position.container)]
            let isMap = self.header(at: position).kind == .map
            var (child, index) = (self.content(of: position), 0)
            var key: any CodingKey = AnyCodingKey(index: 0)
            while index < Int(container.count) {
                if isMap {
                    let name = child
                    guard let end = self.end(of: child, before: offset) else { return path }
                    child = end
                    key = self.key(at: name)
                } else {
                    key = AnyCodingKey(index: index)
                }
                guard let end = self.end(of: child, before: offset) else { break }
                child = end
                index += 1
            }
            if index == Int(container.count) { return path }
            path.append(key)
            position = child
        }
        return path
    }

    /// The position after a value, or `nil` if the offset lies in the value.
    private func end(of position: Position, before offset: UInt32) -> Position? {
        if position.offset >= offset { return nil }
        let index = Int(position.container)
        if index < self.containers.count, self.containers[index].start == position.offset,
            self.containers[index].end == 0
        {
            return nil
        }
        let end = self.end(of: position)
        return end.offset > offset ? nil : end
    }

    /// The key of a map as far as a `CodingKey` can express it.
    func key(at position: Position) -> AnyCodingKey {
        let header = self.header(at: position)
        if header.kind == .text {
            return AnyCodingKey(stringValue: String(decoding: self.content(of: header, at: position), as: UTF8.self))
        }
        if header.kind == .integer, let integer = self.integer(at: position, as: Int.self) {
            return AnyCodingKey(intValue: integer)
        }
        return AnyCodingKey(stringValue: "(\(header.kind.words))")
    }

    /// An error for bytes that are not what MessagePack or the type of the value allow.
    @inline(never)
    func damage(at offset: Int, _ reason: String) -> DecodingError {
        let path = self.path(to: UInt32(truncatingIfNeeded: offset))
        return .dataCorrupted(
            DecodingError.Context(codingPath: path, debugDescription: "\(reason), at byte \(offset).")
        )
    }
}
