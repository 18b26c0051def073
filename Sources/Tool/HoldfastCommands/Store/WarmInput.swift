// SPDX-License-Identifier: Apache-2.0

import HoldfastConsole
import HoldfastSystem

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
                    return Part(rest)
                }
                self.parts = splitter.split(bytes).map { Part($0) }[...]
                self.form = .list(splitter)
            }
        }
    }
}

extension WarmInput.Part {
    fileprivate init(_ element: JSONListSplitter.Element) {
        self.init(content: element.bytes.map { .bytes($0) } ?? .tooLong, line: element.line, problem: element.problem)
    }
}
