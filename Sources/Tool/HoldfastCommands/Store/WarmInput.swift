// SPDX-License-Identifier: Apache-2.0

import HoldfastConsole

/// The input of `holdfast cache warm`: a JSON object on each line, or a list of objects.
final class WarmInput {
    /// A part of the input that must be a JSON object.
    struct Part: Sendable {
        /// Its bytes.
        let content: InputReader.Line
        /// The line on which it begins, from 1.
        let line: Int64
        /// The problem, if the part is not an element of a list.
        var problem: String?
    }

    private enum Form {
        case unknown
        case lines
        case list(JSONListSplitter)
    }

    private let reader: InputReader
    private var form = Form.unknown
    private var parts: ArraySlice<Part> = []
    private var line: Int64 = 0

    /// Opens a file, or stdin for `-`.
    ///
    /// - Throws: ``CommandFailure``.
    init(_ file: String) throws { self.reader = try InputReader(file, isText: true) }

    /// The name of the encoding, if it is not UTF-8.
    var encoding: String? { self.reader.encoding.flatMap { $0 == .utf8 ? nil : $0.rawValue } }

    /// Whether the input can be read a second time.
    var isFile: Bool { self.reader.isFile }

    /// Whether the input is a JSON list.
    ///
    /// - Throws: ``CommandFailure``, or `CancellationError`.
    var isList: Bool { get async throws { try await self.reader.firstSign() == UInt8(ascii: "[") } }

    /// Returns to the beginning of the input, if that is possible.
    func rewind() -> Bool {
        (self.form, self.parts, self.line) = (.unknown, [], 0)
        return self.reader.rewind()
    }

    /// The next part; `nil` at the end.
    ///
    /// - Throws: ``CommandFailure``, or `CancellationError`.
    func next() async throws -> Part? {
        while true {
            switch self.form {
            case .unknown:
                self.form = try await self.isList ? .list(JSONListSplitter(limit: WarmLine.limit)) : .lines
            case .lines:
                guard let line = try await self.reader.line(limit: WarmLine.limit) else { return nil }
                self.line += 1
                return Part(content: line, line: self.line)
            case .list(var splitter):
                if let part = self.parts.popFirst() { return part }
                guard let bytes = try await self.reader.part() else {
                    guard let rest = splitter.finish() else { return nil }
                    self.form = .list(splitter)
                    return rest
                }
                self.parts = splitter.split(bytes)[...]
                self.form = .list(splitter)
            }
        }
    }
}

/// Splits a JSON list into its elements while it is read; does no I/O.
///
/// It looks for the commas between the elements, and does not check whether the elements are valid JSON.
struct JSONListSplitter: Sendable {
    private enum Place: Sendable {
        /// Before the opening bracket of the list.
        case before
        /// After the opening bracket.
        case first
        /// After a comma, or within an element.
        case element
        /// After the closing bracket.
        case after
    }

    private let limit: Int
    private var place = Place.before
    private var depth = 0
    private var isText = false
    private var isEscaped = false
    private var bytes: [UInt8] = []
    private var isTooLong = false
    private var line: Int64 = 1
    private var start: Int64 = 1

    /// Makes a splitter.
    ///
    /// - Parameter limit: The maximum size of an element in bytes; the content of a larger one is dropped.
    init(limit: Int) { self.limit = limit }

    /// Takes the next bytes.
    ///
    /// - Returns: The elements that end in these bytes.
    mutating func split(_ bytes: [UInt8]) -> [WarmInput.Part] {
        var parts: [WarmInput.Part] = []
        for byte in bytes {
            defer { if byte == UInt8(ascii: "\n") { self.line += 1 } }
            if self.isText {
                self.keep(byte)
                if self.isEscaped {
                    self.isEscaped = false
                } else if byte == UInt8(ascii: "\\") {
                    self.isEscaped = true
                } else if byte == UInt8(ascii: "\"") {
                    self.isText = false
                }
                continue
            }
            let isSpace = byte == 0x20 || byte == 0x09 || byte == 0x0A || byte == 0x0D
            switch (self.place, byte) {
            case (.before, _): if !isSpace { self.place = .first }
            case (_, _) where isSpace && self.bytes.isEmpty: break
            case (.first, UInt8(ascii: "]")): self.place = .after
            case (.first, UInt8(ascii: ",")) where self.depth == 0,
                (.element, UInt8(ascii: ",")) where self.depth == 0:
                parts.append(self.take())
                self.place = .element
            case (.element, UInt8(ascii: "]")) where self.depth == 0:
                parts.append(self.take())
                self.place = .after
            default:
                if self.place == .first { self.place = .element }
                self.keep(byte)
                guard self.place != .after else { break }
                switch byte {
                case UInt8(ascii: "\""): self.isText = true
                case UInt8(ascii: "["), UInt8(ascii: "{"): self.depth += 1
                case UInt8(ascii: "]"), UInt8(ascii: "}"): self.depth -= 1
                default: break
                }
            }
        }
        return parts
    }

    /// Ends the list.
    ///
    /// - Returns: The problem with the end of the list, once; `nil` if there is none.
    mutating func finish() -> WarmInput.Part? {
        let isWhole = self.place == .after && self.bytes.isEmpty || self.place == .before
        let problem = self.place == .after ? "there is more text after the list" : "the list does not end"
        self.place = .before
        return isWhole ? nil : WarmInput.Part(content: .bytes([]), line: self.line, problem: problem)
    }

    private mutating func keep(_ byte: UInt8) {
        if self.bytes.isEmpty, !self.isTooLong { self.start = self.line }
        if self.bytes.count >= self.limit { self.isTooLong = true }
        if !self.isTooLong { self.bytes.append(byte) }
    }

    /// The element that has ended; it is empty at an extra comma.
    private mutating func take() -> WarmInput.Part {
        defer { (self.bytes, self.isTooLong) = ([], false) }
        let isEmpty = self.bytes.isEmpty
        return WarmInput.Part(
            content: self.isTooLong ? .tooLong : .bytes(isEmpty ? [UInt8(ascii: ",")] : self.bytes),
            line: isEmpty ? self.line : self.start
        )
    }
}
