// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import HoldfastCodec

/// What each keyword accepts and refuses.
@Suite struct JSONSchemaKeywordTests {
    struct Case: Sendable, CustomTestStringConvertible {
        let schema: String
        let accepted: [String]
        let refused: [String]
        var testDescription: String { self.schema }

        init(_ schema: String, accepts accepted: [String], refuses refused: [String]) {
            self.schema = schema
            self.accepted = accepted
            self.refused = refused
        }
    }

    private func check(_ test: Case) throws {
        let schema = try JSONSchema(test.schema)
        for document in test.accepted {
            #expect(throws: Never.self, "\(document)") { try schema.validate(Array(document.utf8)[...]) }
        }
        for document in test.refused {
            #expect(throws: JSONValidationError.self, "\(document)") { try schema.validate(Array(document.utf8)[...]) }
        }
    }

    @Test(arguments: [
        Case("true", accepts: ["null", "[1]"], refuses: []),
        Case("false", accepts: [], refuses: ["null", "{}"]),
        Case(#"{"type":"integer"}"#, accepts: ["5", "-0", "5.0", "1.5e1"], refuses: ["5.5", "1e-1", #""5""#, "null"]),
        Case(#"{"type":["null","string"]}"#, accepts: ["null", #""""#], refuses: ["0", "false", "[]"]),
        Case(
            #"{"enum":["a",1,null,{"x":[1,2]}]}"#,
            accepts: [#""\u0061""#, "1.0", #"{"x":[1,2e0]}"#],
            refuses: [#""b""#, "true", #"{"x":[2,1]}"#]
        ),
        Case(
            #"{"const":{"a":1,"b":2}}"#,
            accepts: [#"{"b":2,"a":1}"#],
            refuses: [#"{"a":1}"#, #"{"a":1,"b":2,"c":3}"#]
        ),
        Case(#"{"const":1,"enum":[2,3]}"#, accepts: [], refuses: ["1", "2"]),
        Case(#"{"const":false}"#, accepts: ["false"], refuses: ["0", "null", "true"]),
    ])
    func `kinds and constants`(test: Case) throws { try self.check(test) }

    @Test(arguments: [
        Case(#"{"minimum":9007199254740993}"#, accepts: ["9007199254740993", "1e300"], refuses: ["9007199254740992"]),
        Case(
            #"{"maximum":1.1}"#,
            accepts: ["1.1", "1.10", "11e-1", "-5"],
            refuses: ["1.1000000000000000000000001", "2"]
        ),
        Case(
            #"{"exclusiveMinimum":0,"exclusiveMaximum":0.1}"#,
            accepts: ["0.05", "1e-400"],
            refuses: ["0", "-0.0", "0.1", "0.10"]
        ),
        Case(#"{"multipleOf":0.01}"#, accepts: ["19.99", "0", "1e5", "-0.07"], refuses: ["19.999", "1e-3"]),
        Case(
            #"{"multipleOf":7}"#,
            accepts: ["777777777777777777777777777777", "7e30"],
            refuses: ["777777777777777777777777777778", "1e30"]
        ),
    ])
    func `numbers are exact`(test: Case) throws { try self.check(test) }

    @Test(arguments: [
        Case(
            #"{"minLength":2,"maxLength":3}"#,
            accepts: [#""ab""#, #""äöü""#, #""😀😀""#, "5"],
            refuses: [#""😀""#, #""abcd""#]
        ),
        Case(
            #"{"pattern":"^[a-z]+-\\d{2,3}$"}"#,
            accepts: [#""ab-12""#, "1"],
            refuses: [#""ab-1""#, #""AB-12""#, #""ab-1234""#]
        ),
        Case(#"{"format":"date"}"#, accepts: [#""tomorrow""#], refuses: []),
    ])
    func `texts`(test: Case) throws { try self.check(test) }

    @Test(arguments: [
        Case(
            #"{"prefixItems":[{"type":"string"}],"items":{"type":"integer"}}"#,
            accepts: ["[]", #"["a",1,2]"#],
            refuses: ["[1]", #"["a","b"]"#]
        ),
        Case(
            #"{"contains":{"type":"null"},"minContains":2,"maxContains":3}"#,
            accepts: ["[null,1,null]"],
            refuses: ["[null]", "[null,null,null,null]"]
        ),
        Case(#"{"contains":true,"minContains":0}"#, accepts: ["[]"], refuses: []),
        Case(
            #"{"uniqueItems":true}"#,
            accepts: [#"[1,"1",true,[1],{"a":1}]"#],
            refuses: ["[1,2,1.0]", "[1,2,3,4,5,6,7,8,9,1e0]", #"[{"a":1,"b":2},{"b":2,"a":1}]"#]
        ),
        Case(#"{"minItems":1,"maxItems":2}"#, accepts: ["[1]", "{}"], refuses: ["[]", "[1,2,3]"]),
        Case(
            #"{"prefixItems":[true],"contains":{"const":5},"unevaluatedItems":false}"#,
            accepts: ["[1,5,5]"],
            refuses: ["[1,5,6]"]
        ),
    ])
    func `arrays`(test: Case) throws { try self.check(test) }

    @Test(arguments: [
        Case(
            #"{"properties":{"a":{"type":"integer"}},"patternProperties":{"^x-":{"type":"string"}},"additionalProperties":false}"#,
            accepts: ["{}", #"{"a":1,"x-b":"c"}"#],
            refuses: [#"{"a":"1"}"#, #"{"x-b":1}"#, #"{"b":1}"#]
        ),
        Case(
            #"{"required":["a","b"],"minProperties":2,"maxProperties":3}"#,
            accepts: [#"{"b":1,"a":1}"#, "[]"],
            refuses: [#"{"a":1,"c":1}"#, #"{"a":1,"b":1,"c":1,"d":1}"#]
        ),
        Case(#"{"propertyNames":{"maxLength":2}}"#, accepts: [#"{"ab":1}"#], refuses: [#"{"abc":1}"#]),
        Case(
            #"{"dependentRequired":{"a":["b"]},"dependentSchemas":{"c":{"maxProperties":1}}}"#,
            accepts: ["{}", #"{"a":1,"b":1}"#, #"{"c":1}"#],
            refuses: [#"{"a":1}"#, #"{"c":1,"b":1}"#]
        ),
        Case(
            #"{"properties":{"a":{"type":"integer"}}}"#,
            accepts: [#"{"a":1,"a":2}"#],
            refuses: [#"{"a":1,"a":"2"}"#, #"{"a":"1","a":2}"#]
        ),
        Case(
            #"{"allOf":[{"properties":{"a":true}}],"anyOf":[{"required":["b"],"properties":{"b":true}},true],"unevaluatedProperties":false}"#,
            accepts: [#"{"a":1,"b":2}"#],
            refuses: [#"{"a":1,"c":2}"#]
        ),
    ])
    func `objects`(test: Case) throws { try self.check(test) }

    @Test func `many required properties are all looked for`() throws {
        let names = (0..<100).map { "\"p\($0)\"" }
        let schema = try JSONSchema("{\"required\":[\(names.joined(separator: ","))]}")
        let properties = names.map { "\($0):0" }
        try schema.validate(Array("{\(properties.reversed().joined(separator: ","))}".utf8)[...])
        for missing in [0, 63, 64, 99] {
            let rest = properties.enumerated().filter { $0.offset != missing }.map(\.element)
            let error = #expect(throws: JSONValidationError.self) {
                try schema.validate(Array("{\(rest.joined(separator: ","))}".utf8)[...])
            }
            #expect(error?.description == "the property \"p\(missing)\" is missing")
        }
    }

    @Test(arguments: [
        Case(#"{"oneOf":[{"type":"integer"},{"minimum":2}]}"#, accepts: ["1", "2.5"], refuses: ["3", "1.5"]),
        Case(#"{"not":{"type":"string"}}"#, accepts: ["1"], refuses: [#""a""#]),
        Case(
            #"{"if":{"required":["a"]},"then":{"required":["b"]},"else":{"required":["c"]}}"#,
            accepts: [#"{"a":1,"b":1}"#, #"{"c":1}"#],
            refuses: [#"{"a":1}"#, "{}"]
        ),
        Case(##"{"$ref":"#/$defs/a~1b%25","$defs":{"a/b%":{"type":"null"}}}"##, accepts: ["null"], refuses: ["1"]),
        Case(
            ##"{"items":{"$ref":"#leaf"},"$defs":{"x":{"$anchor":"leaf","type":"null"}}}"##,
            accepts: ["[null]"],
            refuses: ["[1]"]
        ),
        Case(
            #"{"$id":"https://example.org/a/","$ref":"b#/$defs/c","$defs":{"x":{"$id":"b","$defs":{"c":{"type":"null"}}}}}"#,
            accepts: ["null"],
            refuses: ["1"]
        ),
        Case(
            ##"{"type":["object"],"additionalProperties":{"$ref":"#"}}"##,
            accepts: [#"{"a":{"b":{}}}"#],
            refuses: [#"{"a":{"b":1}}"#]
        ),
    ])
    func `combinations and references`(test: Case) throws { try self.check(test) }

    @Test func `a dynamic reference finds the outermost anchor`() throws {
        let list =
            ##"{"$id":"list","type":"array","items":{"$dynamicRef":"#item"},"$defs":{"any":{"$dynamicAnchor":"item"}}}"##
        let numbers = """
            {"$id":"https://example.org/numbers","$ref":"list",
            "$defs":{"list":\(list),"number":{"$dynamicAnchor":"item","type":"number"}}}
            """
        try self.check(Case(list, accepts: ["[1]", #"["a"]"#], refuses: ["1"]))
        try self.check(Case(numbers, accepts: ["[1]"], refuses: [#"["a"]"#]))
    }
}
