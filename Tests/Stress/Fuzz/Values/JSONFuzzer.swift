// SPDX-License-Identifier: Apache-2.0

import HoldfastCodec

extension Fuzzer {
    /// White space around a document does not change whether it matches a schema, and a document equals itself.
    ///
    /// The input is a JSON Schema, NUL and a document.
    static let json = Fuzzer(
        name: "json",
        words: ["allOf", "oneOf", "prefixItems", "contains", "exclusiveMaximum", "$anchor", "1e999", #"\ud800"#],
        seeds: { schemas.flatMap { schema in documents.map { "\(schema)\0\($0)".bytes } } },
        check: { input in
            let parts = input.split(separator: 0, maxSplits: 1, omittingEmptySubsequences: false)
            guard parts.count == 2 else { return }
            if let schema = try? JSONSchema(parts[0].text) {
                let verdicts = [parts[1], [0x20] + parts[1] + [0x0A]].map { (try? schema.validate($0)) != nil }
                require(verdicts[0] == verdicts[1], "white space changes the verdict")
            }
            guard (try? JSONSchema("true").validate(parts[1])) != nil else { return }
            try (try? JSONSchema(#"{"const":\#(parts[1].text)}"#))?.validate(parts[1])
        }
    )
}

private let schemas = [
    #"{"type":"object","required":["a"],"properties":{"a":{"type":"integer","minimum":1,"multipleOf":0.5}}}"#,
    ##"{"$defs":{"t":{"items":{"$ref":"#/$defs/t"},"maxItems":3}},"$ref":"#/$defs/t","uniqueItems":true}"##,
    #"{"pattern":"^(a|b+)*[^x-z\\d]{2,5}$","minLength":2,"format":"date-time"}"#,
    #"{"anyOf":[{"const":null},{"enum":[1,"2",{"x":[]}]}],"not":{"type":["boolean","array"]}}"#,
    #"{"patternProperties":{"^x-":{"type":"string"}},"additionalProperties":false,"dependentRequired":{"x-a":["x-b"]}}"#,
    #"{"if":{"properties":{"k":{"const":1}}},"then":{"minProperties":2},"else":{"propertyNames":{"pattern":"k"}}}"#,
]
private let documents = [
    #"{"a":1.50e+3,"b":[true,false,null],"c":"\u00e9\ud83d\ude00\n"}"#, "[[[],[[]]],[],{}]",
    #""2024-02-29T23:59:60.5+01:00""#, #"{"x-a":"é","x-b":"","k":1}"#, "-0.0", #""aabb!!""#, " [1, 1.0, 10e-1] ",
]
