// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

extension LocatedJSON {
    private static var rules: JSONRules {
        // A policy has five levels.
        var rules = JSONRules(maximumDepth: 15)
        rules.countsEmptyContainers = false
        rules.uniqueNames = .asStrings
        rules.numbers = .all
        rules.recordsRanges = true
        return rules
    }

    /// Reads one JSON value, and refuses an object with the same name twice.
    ///
    /// - Parameter file: The value in UTF-8, with or without a byte order mark.
    /// - Throws: ``AccessPolicyError`` with the line and the cause.
    init(reading file: [UInt8]) throws(AccessPolicyError) {
        let bytes = JSONCheck.hasMark(file) ? Array(file.dropFirst(3)) : file
        var (counted, line) = (0, 1)
        /// The line of an offset, which must not be before that of the previous call.
        func advance(to offset: Int) -> Int {
            line += bytes[counted..<offset].count { $0 == UInt8(ascii: "\n") }
            counted = offset
            return line
        }
        if let offset = JSONCheck.endOfUTF8(bytes) {
            let message = "there are characters that are not UTF-8; save the file as UTF-8"
            throw AccessPolicyError(message, line: advance(to: offset))
        }
        let document: JSONDocument
        do { document = try JSONDocument(bytes, rules: Self.rules) } catch {
            throw AccessPolicyError(Self.message(for: error, in: bytes), line: advance(to: error.offset))
        }
        let lines = document.ranges.map { advance(to: $0.lowerBound) }
        self = document.withView { LocatedJSON(at: 0, in: $0, lines: lines) }
    }

    private init(at index: Int, in view: JSONView, lines: [Int]) {
        func value(at index: Int) -> LocatedJSON { LocatedJSON(at: index, in: view, lines: lines) }
        let children = view.children(of: index)
        let content: Value =
            switch view[index].kind {
            case .null: .null
            case .no, .yes: .bool(view[index].kind == .yes)
            case .number: .number(String(decoding: view.content(of: view[index]), as: UTF8.self))
            case .string: .string(view.string(at: index))
            case .array: .list(children.map(value))
            case .object:
                .object(children.map { Member(name: view.string(at: $0), line: lines[$0], value: value(at: $0 + 1)) })
            }
        self.init(content, line: lines[index])
    }

    // MARK: - Errors

    /// What the author of a policy has to correct.
    private static func message(for error: JSONSyntaxError, in bytes: [UInt8]) -> String {
        let unquoted = "this is not JSON; strings need double quotation marks"
        if Self.isInBareWord(error, in: bytes) { return unquoted }
        if error.isAtEnd { return "the file ends too early; a bracket or a quotation mark is missing" }
        switch error.cause {
        case .tooDeep: return "the brackets are nested too deeply"
        case .duplicateName(let name): return "\(AccessPolicyError.quoted(name)) is there twice"
        case .expectedColon: return "a colon is missing after the name of a member"
        case .expectedComma(let bracket): return "a comma or '\(bracket)' is missing before this"
        case .moreAfterValue: return "there is more text after the last bracket"
        case .controlCharacter: return "a string does not end on its line"
        case _ where error.isInString: return "a string has an invalid escape sequence; a backslash is written \\\\"
        default: break
        }
        switch Unicode.Scalar(bytes[error.offset]) {
        case "/", "#": return "JSON has no comments; write a member \"note\""
        case "]", "}": return "there is an extra comma before this bracket, or a value is missing"
        case "'": return "strings need double quotation marks"
        default: return unquoted
        }
    }

    /// Whether an error is in a word that begins like a number or a literal, such as `10.0.0.1` or `nightly`.
    private static func isInBareWord(_ error: JSONSyntaxError, in bytes: [UInt8]) -> Bool {
        func isWordCharacter(at offset: Int) -> Bool {
            guard bytes.indices.contains(offset) else { return false }
            switch Unicode.Scalar(bytes[offset]) {
            case "a"..."z", "A"..."Z", "0"..."9", "+", "-", ".": return true
            default: return false
            }
        }
        guard !error.isInString, isWordCharacter(at: error.offset - 1) else { return false }
        return [.expectedValue, .expectedDigit, .leadingZero].contains(error.cause) || isWordCharacter(at: error.offset)
    }
}
