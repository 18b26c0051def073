// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// A schema of JSON Schema, draft 2020-12, that JSON documents are checked against.
///
/// A cache that reads what other services have written refuses values of a wrong form with it:
///
/// ```swift
/// let schema = try JSONSchema(contentsOf: "price.schema.json")
/// configuration.validation = { (bytes: [UInt8]) in try schema.validate(bytes[...]) }
/// ```
///
/// All that a schema demands is checked, or the schema is refused when it is created: references to other documents,
/// backreferences in patterns, and other drafts are not supported. Keywords that the draft does not know are ignored, as
/// it says. Numbers are compared exactly, whatever their size. A property that an object has twice is checked twice.
///
/// The time of a validation is at most proportional to the size of the document and the schema times the depth of the
/// schema; a document that would need more is refused.
public struct JSONSchema: Sendable {
    /// Whether `format` is checked, and not only an annotation.
    ///
    /// `false` by default. The formats `date-time`, `date`, `time`, `email`, `uri`, `uuid`, `ipv4` and `ipv6` can be
    /// checked; all others stay annotations.
    public var checksFormats = false

    /// How many arrays and objects of a document may be nested in each other.
    ///
    /// 128 by default, and 512 at most.
    public var maximumDepth = Self.defaultDepth

    private static let defaultDepth = 128
    private static let greatestDepth = 512
    private let program: JSONSchemaProgram

    /// Creates a schema from its text.
    ///
    /// - Parameter text: The schema as JSON.
    /// - Throws: ``JSONSchemaError`` if the schema is not valid, or demands something that is not supported.
    public init(_ text: some StringProtocol) throws { try self.init(bytes: Array(text.utf8)) }

    /// Creates a schema from a file.
    ///
    /// - Parameter path: The path of a file with the schema as JSON.
    /// - Throws: ``JSONSchemaError`` as for a string, or the error of Foundation if the file cannot be read.
    public init(contentsOf path: String) throws {
        try self.init(bytes: Array(Data(contentsOf: URL(filePath: path))))
    }

    private init(bytes: [UInt8]) throws {
        self.program = try JSONSchemaCompiler.compile(bytes, nesting: Self.defaultDepth)
    }

    /// Checks a document.
    ///
    /// - Parameter bytes: One JSON value in UTF-8.
    /// - Throws: ``JSONValidationError`` with the first problems if the bytes are not JSON, or do not match the schema.
    public func validate(_ bytes: ArraySlice<UInt8>) throws {
        try bytes.withUnsafeBytes { bytes in
            let rules = JSONRules(maximumDepth: min(self.maximumDepth, Self.greatestDepth))
            let problems: [JSONValidationError.Problem]
            do throws(JSONSyntaxError) {
                problems = try JSONView.read(bytes, rules: rules) { view in
                    var validation = JSONSchemaValidation(of: view, by: self.program, checksFormats: self.checksFormats)
                    return validation.run()
                }
            } catch {
                problems = [.init(pointer: "", message: "the document is not JSON: \(error.message)")]
            }
            if !problems.isEmpty { throw JSONValidationError(problems: problems) }
        }
    }
}
