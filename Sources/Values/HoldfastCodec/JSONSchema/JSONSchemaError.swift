// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// Why a string cannot be used as a schema.
public struct JSONSchemaError: Error, Hashable, Sendable, CustomStringConvertible {
    /// The JSON Pointer of the part of the schema that is wrong; empty for the whole schema.
    public let pointer: String

    /// What is wrong, for a log.
    public let message: String

    /// Creates an error.
    ///
    /// - Parameters:
    ///   - pointer: The JSON Pointer of the part that is wrong.
    ///   - message: What is wrong.
    public init(pointer: String, message: String) {
        self.pointer = pointer
        self.message = message
    }

    /// The pointer and the message.
    public var description: String { self.pointer.isEmpty ? self.message : "\(self.pointer): \(self.message)" }
}

/// Locates the errors of one schema.
struct JSONSchemaErrors {
    let bytes: [UInt8]
    let rules: JSONRules

    /// Returns an error with the pointer and the line of an entry.
    func error(_ message: String, at entry: Int, in view: JSONView) -> JSONSchemaError {
        // Only an error needs the positions, so the schema is read again.
        var rules = self.rules
        rules.recordsRanges = true
        let start = (try? JSONDocument(self.bytes, rules: rules))?.ranges[entry].lowerBound ?? 0
        let line = self.bytes[..<start].count { $0 == UInt8(ascii: "\n") } + 1
        return JSONSchemaError(pointer: view.pointer(to: entry), message: "\(message) (line \(line))")
    }
}

/// Why a document does not match a schema.
public struct JSONValidationError: Error, Hashable, Sendable, CustomStringConvertible {
    /// Something that is wrong with a document.
    public struct Problem: Hashable, Sendable, CustomStringConvertible {
        /// The JSON Pointer of the value that is wrong; empty for the whole document.
        ///
        /// Control characters in names are written as escapes. Names of more than 64 characters and pointers of more than
        /// 500 are shortened.
        public let pointer: String

        /// What is wrong, with at most the first 32 characters of the value.
        public let message: String

        /// Creates a problem.
        ///
        /// - Parameters:
        ///   - pointer: The JSON Pointer of the value that is wrong.
        ///   - message: What is wrong.
        public init(pointer: String, message: String) {
            self.pointer = pointer
            self.message = message
        }

        /// The pointer and the message, such as `/price: 12 is above the maximum 10`.
        public var description: String { self.pointer.isEmpty ? self.message : "\(self.pointer): \(self.message)" }
    }

    /// The first problems, of which there is at least one.
    public let problems: [Problem]

    /// Creates an error.
    ///
    /// - Parameter problems: What is wrong.
    public init(problems: [Problem]) { self.problems = problems }

    /// All problems, separated by semicolons.
    public var description: String { self.problems.map(\.description).joined(separator: "; ") }
}
