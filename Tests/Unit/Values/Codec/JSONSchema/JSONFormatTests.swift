// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import HoldfastCodec

/// The formats that are checked on request.
@Suite struct JSONFormatTests {
    @Test(
        arguments: [
            (
                "date-time", ["2024-02-29T12:00:00Z", "1990-12-31T15:59:60.5-08:00"],
                ["2023-02-29T12:00:00Z", "2024-02-29 12:00:00Z", "1990-12-31T15:59:60Z"]
            ),
            ("date", ["2000-02-29"], ["1900-02-29", "2024-13-01", "2024-1-01", "２024-01-01"]),
            (
                "time", ["23:59:59+01:00", "08:30:06.283185z"],
                ["24:00:00Z", "12:00:00", "12:00:00+1:00", "12:00:00.Z"]
            ),
            (
                "email", ["a.b+c@example.org", #""a b"@example.org"#, "a@[127.0.0.1]"],
                ["a", "a..b@example.org", "a@-x.org", "@x.org", "a@"]
            ),
            (
                "uri", ["https://a:b@[::1]:80/x%20y?z#w", "urn:isbn:1", "mailto:a@b.c", "x://[v1f.a:b]/"],
                [
                    "/path", "http://a b", "http://x/%zz", "http://[::1", "1a:b", "x://[]", "x://[v]", "x://[v1.]",
                    "x://[v.a]", "x://[v1.a b]",
                ]
            ),
            (
                "uuid", ["2EB8AA08-aa98-11ea-b4aa-73b441d16380"],
                ["2eb8aa08aa9811eab4aa73b441d16380", "2eb8aa08-aa98-11ea-b4aa-73b441d1638g"]
            ),
            ("ipv4", ["192.168.0.1"], ["192.168.0.01", "256.0.0.1", "1.2.3", "1.2.3.4.5"]),
            (
                "ipv6", ["::", "::1", "1::", "1:2:3:4:5:6:7:8", "::ffff:1.2.3.4"],
                [":", "1::2::3", "1:2:3:4:5:6:7", "12345::", "1.2.3.4::", "::1%eth0"]
            ),
        ] as [(String, [String], [String])]
    )
    func `formats`(name: String, valid: [String], invalid: [String]) throws {
        var schema = try JSONSchema("{\"format\":\"\(name)\"}")
        let quoted = { (text: String) in Array("\"\(text.replacing("\"", with: "\\\""))\"".utf8)[...] }
        for text in invalid { try schema.validate(quoted(text)) }
        schema.checksFormats = true
        for text in valid { #expect(throws: Never.self, "\(text)") { try schema.validate(quoted(text)) } }
        for text in invalid {
            #expect(throws: JSONValidationError.self, "\(text)") { try schema.validate(quoted(text)) }
        }
    }
}
