// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import HoldfastCodec

/// Schemas and documents that would take very long, or a deep stack, without limits.
@Suite struct JSONSchemaLimitTests {
    private func answer(_ schema: String, _ document: String) throws -> String {
        let schema = try JSONSchema(schema)
        do {
            try schema.validate(Array(document.utf8)[...])
            return "valid"
        } catch let error as JSONValidationError {
            return error.description
        }
    }

    /// A chain of definitions, each with two references to the next one, and so with 2^40 ways to the last one.
    private func diamonds(_ keyword: String, last: String) -> String {
        let definitions = (0..<40).map {
            "\"a\($0)\":{\"\(keyword)\":[{\"$ref\":\"#/$defs/a\($0 + 1)\"},{\"$ref\":\"#/$defs/a\($0 + 1)\"}]}"
        }
        return "{\"$ref\":\"#/$defs/a0\",\"$defs\":{\(definitions.joined(separator: ",")),\"a40\":\(last)}}"
    }

    @Test func `many ways to one schema are followed once`() throws {
        #expect(try self.answer(self.diamonds("allOf", last: #"{"minimum":1}"#), "5") == "valid")
        #expect(try self.answer(self.diamonds("allOf", last: #"{"minimum":6}"#), "5") == "5 is below the minimum 6")
        #expect(try self.answer(self.diamonds("anyOf", last: #"{"minimum":6}"#), "5").contains("matches none"))
    }

    @Test func `a validation that takes too long is given up`() throws {
        // Which schema a dynamic reference leads to depends on the way to it, so that no result can be used twice.
        let reference = ##"{"$dynamicRef":"#n"}"##
        let schema = """
            {"$id":"https://example.org/x","$dynamicAnchor":"n","items":{"allOf":[\(reference),\(reference)]},
            "$defs":{"y":{"$id":"y","$dynamicAnchor":"n"}}}
            """
        let document = String(repeating: "[", count: 100) + String(repeating: "]", count: 100)
        #expect(try self.answer(schema, document).contains("takes too long"))
    }

    @Test func `a loop of dynamic references is found`() throws {
        let schema = """
            {"$id":"https://example.org/x","$dynamicAnchor":"n","$ref":"y",
            "$defs":{"y":{"$id":"y","$dynamicRef":"#n","$defs":{"d":{"$dynamicAnchor":"n"}}}}}
            """
        #expect(try self.answer(schema, "5") == "the schema refers to itself for the same value, which never ends")
    }

    @Test func `nesting is limited`() throws {
        func nested(_ depth: Int) -> String {
            String(repeating: #"{"n":["#, count: depth / 2) + String(repeating: "]}", count: depth / 2)
        }
        let schema = ##"{"properties":{"n":{"items":{"anyOf":[{"type":"null"},{"$ref":"#"}]}}},"uniqueItems":true}"##
        #expect(try self.answer(schema, nested(128)) == "valid")
        #expect(try self.answer(schema, nested(130)).contains("nested more than 128 levels deep"))
        var deep = try JSONSchema("{}")
        deep.maximumDepth = 1_000_000
        #expect(throws: JSONValidationError.self) { try deep.validate(Array(nested(1000).utf8)[...]) }
        #expect(throws: JSONSchemaError.self) { try JSONSchema(String(repeating: "[", count: 100_000)) }
    }

    @Test func `patterns take linear time`() throws {
        let text = "\"" + String(repeating: "a", count: 5000) + "b\""
        #expect(try self.answer(#"{"pattern":"^(a+)+$"}"#, text).contains("does not match the pattern"))
        #expect(try self.answer(#"{"pattern":"^(a|a)*(a|aa)*c"}"#, text).contains("does not match the pattern"))
        #expect(throws: JSONSchemaError.self) { try JSONSchema(#"{"pattern":"((a{99}){99}){99}"}"#) }
    }
}
