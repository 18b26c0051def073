// SPDX-License-Identifier: Apache-2.0

import HoldfastCodec
import Testing

/// This file imports only `HoldfastCodec`, which must show the members of all three modules.
@Suite struct EscapeTests {
    private static let sample = "\"\n\t\u{1B}\u{7F}é\u{200B}\u{E000}\u{E0001}"

    @Test func `JSON for Python escapes only what it must`() throws {
        let expected = #""\"\n\u0009\u001b"# + "\u{7F}é\u{200B}\u{E000}\u{E0001}\""
        #expect(try PythonJSON.write(.text(Self.sample)) == Array(expected.utf8))
    }

    @Test func `MessagePack is described without invisible characters`() {
        let expected = #""\"\n\t\u001b\u007fé\u200b"# + "\u{E000}" + #"\udb40\udc01""#
        #expect(MessagePackValue.text(Self.sample).description == expected)
    }

    @Test func `a problem with a schema shows no invisible characters`() throws {
        let error = #expect(throws: JSONValidationError.self) {
            try JSONSchema(#"{"type":"null"}"#).validate(PythonJSON.write(.text(Self.sample))[...])
        }
        #expect(error?.description.contains(#"\u000a\u0009\u001b\u007fé\u200b\ue000\u{e0001}"#) == true)
    }

    @Test func `a reference can name any percent-encoded character`() throws {
        let schema = try JSONSchema(##"{"$ref":"#/$defs/%C3%a9%00%25","$defs":{"é\u0000%":{"type":"null"}}}"##)
        #expect(throws: JSONValidationError.self) { try schema.validate(Array("1".utf8)[...]) }
        #expect(throws: JSONSchemaError.self) { try JSONSchema(##"{"$ref":"#/$defs/%0","$defs":{"%0":{}}}"##) }
    }
}
