// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

@testable import HoldfastCodec

/// What errors say about documents and schemas.
@Suite struct JSONSchemaErrorTests {
    private func problems(_ schema: String, _ document: String) throws -> [String] {
        let schema = try JSONSchema(schema)
        do {
            try schema.validate(Array(document.utf8)[...])
            return []
        } catch let error as JSONValidationError {
            return error.problems.map(\.description)
        }
    }

    @Test(arguments: [
        (#"{"properties":{"price":{"maximum":10}}}"#, #"{"price":12}"#, "/price: 12 is above the maximum 10"),
        (#"{"items":{"type":["integer","null"]}}"#, #"[1,null,"x"]"#, #"/2: "x" is not an integer or null"#),
        (#"{"required":["a"]}"#, "{}", #"the property "a" is missing"#),
        (
            #"{"properties":{"a/b~":{"enum":["x",1.50,null]}}}"#, #"{"a/b~":[]}"#,
            #"/a~1b~0: the array is not "x", 1.50 or null"#
        ),
        (#"{"additionalProperties":false}"#, #"{"a":1}"#, "/a: the value is not allowed here"),
        (#"{"minLength":3}"#, #""ä""#, #""ä" has a length of 1, the minimum is 3"#),
        (#"{"exclusiveMinimum":-0.50}"#, "-1e2", "-1e2 is not above -0.5"),
        (#"{"uniqueItems":true}"#, "[1,2,1]", "the elements 0 and 2 are equal"),
        (#"{"propertyNames":{"pattern":"^a"}}"#, #"{"b":1}"#, "/b: the name of the property is not allowed"),
        (#"{"anyOf":[{"type":"null"},{"properties":{"a":{"type":"string"}}}]}"#, #"{"a":1}"#, "/a: 1 is not a string"),
        (#"{"oneOf":[{"minimum":1},{"minimum":2}]}"#, "0", "0 matches none of the 2 allowed schemas"),
        ("{}", "[1,]", "the document is not JSON: expected a value, at byte 3"),
        ("{}", "[1", "the document is not JSON: the document ends too early, at byte 2"),
    ])
    func `a problem is a pointer and a sentence`(schema: String, document: String, expected: String) throws {
        #expect(try self.problems(schema, document) == [expected])
    }

    @Test func `only the first problems are listed`() throws {
        let problems = try self.problems(
            #"{"items":{"type":"null"}}"#,
            "[\(Array(repeating: "1", count: 50).joined(separator: ","))]"
        )
        #expect(problems.count == 8)
        #expect(problems.first == "/0: 1 is not null")
    }

    @Test func `values and names are shortened, and have no control characters`() throws {
        let long = String(repeating: "ä", count: 10_000)
        let deep = String(repeating: "{\"\(long)\":", count: 100) + "1" + String(repeating: "}", count: 100)
        let nested = ##"{"type":"object","additionalProperties":{"$ref":"#"}}"##
        #expect(try self.problems(nested, deep)[0].count < 600)
        let problem = try self.problems(#"{"additionalProperties":{"type":"null"}}"#, "{\"\(long)\":\"\(long)\"}")[0]
        #expect(problem.count < 150)
        #expect(try self.problems(#"{"type":"null"}"#, #""a\n\u001b[2Jb""#) == [#""a\u000a\u001b[2Jb" is not null"#])
        #expect(try self.problems(#"{"maximum":1}"#, String(repeating: "9", count: 5000))[0].count < 80)
    }

    @Test(arguments: [
        ("5", "a schema must be an object, true or false"),
        (#"{"properties":{"a":{"type":"text"}}}"#, #"/properties/a/type: "text" is not a type"#),
        (#"{"minLength":-1}"#, "/minLength: the value must be an integer of 0 or more"),
        (#"{"required":"a"}"#, "/required: the value must be an array"),
        (#"{"multipleOf":0}"#, "/multipleOf: the value must be above 0, with at most 19 digits"),
        (#"{"items":[{}]}"#, #"/items: draft 2020-12 has "prefixItems" for a list of schemas"#),
        (#"{"allOf":[]}"#, "/allOf: the array must not be empty"),
        (#"{"type":"null","type":"string"}"#, "/type: the keyword stands there twice"),
        (
            #"{"pattern":"(a)\\1"}"#,
            "/pattern: the pattern cannot be used: backreferences are not supported, at character 3"
        ),
        (
            #"{"patternProperties":{"[":true}}"#,
            #"/patternProperties/[: the pattern cannot be used: a "[" has no "]", at character 0"#
        ),
        (#"{"$ref":"other.json"}"#, #"/$ref: "other.json" leads to another document, which is not supported"#),
        (
            #"{"$ref":"https://schemas.example.org/shop/v2/address.json"}"#,
            #"/$ref: "https://schemas.example.org/shop/v2/address.json" leads to another document, which is not supported"#
        ),
        (##"{"$ref":"#/$defs/a"}"##, ##"/$ref: "#/$defs/a" leads to nothing"##),
        (
            #"{"$schema":"http://json-schema.org/draft-07/schema#"}"#,
            #"/$schema: the draft or metaschema "http://json-schema.org/draft-07/schema#" is not supported, only draft 2020-12"#
        ),
        (
            #"{"$vocabulary":{"https://example.org/units":true}}"#,
            "/$vocabulary/https:~1~1example.org~1units: the vocabulary is required and not supported"
        ),
        (
            ##"{"$defs":{"a":{"anyOf":[{"$ref":"#/$defs/a"}]}}}"##,
            "/$defs/a/anyOf/0: the schema refers to itself for the same value, which never ends"
        ),
    ])
    func `a schema that cannot be kept is refused`(schema: String, expected: String) {
        let error = #expect(throws: JSONSchemaError.self) { try JSONSchema(schema) }
        #expect(error?.description == "\(expected) (line 1)")
    }

    @Test(arguments: [
        ("[1", "line 1, column 3: the value is not complete"),
        ("{\n  // the price\n}", "line 2, column 3: JSON has no comments"),
        ("{\n\"type\": \"null\",\n}", "line 3, column 1: there is an extra comma before this bracket"),
        ("```json\n{}\n```", "line 1, column 1: this is Markdown, not JSON"),
        ("{\n“type”: 1}", "line 2, column 1: this is a typographic quote; use a straight double quote"),
        ("{\n\u{A0}}", "line 2, column 1: this is a no-break space; use a plain one"),
        ("{\r\n\r\n\"type\": \"text\"}", #""text" is not a type (line 3)"#),
    ])
    func `an error names its line and its cause`(schema: String, end: String) {
        let error = #expect(throws: JSONSchemaError.self) { try JSONSchema(schema) }
        #expect(error?.message.hasSuffix(end) == true, "\(error?.message ?? "")")
    }

    @Test func `a schema is read from a file`() throws {
        let file = FileManager.default.temporaryDirectory.appending(path: "\(UUID().uuidString).json")
        #expect(throws: (any Error).self) { try JSONSchema(contentsOf: file.path) }
        try Data(#"{"type":"null"}"#.utf8).write(to: file)
        defer { try? FileManager.default.removeItem(at: file) }
        let schema = try JSONSchema(contentsOf: file.path)
        #expect(throws: JSONValidationError.self) { try schema.validate(Array("1".utf8)[...]) }
    }
}
