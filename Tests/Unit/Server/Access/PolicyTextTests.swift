// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastAccess
import Testing

@Suite
struct PolicyTextTests {
    private static let hash = String(repeating: "0f", count: 32)
    private static let full = """
        {
          "note": "Questions: ops@example.org \\"first\\"",
          "proxies": ["unix", "10.0.0.5"],
          "proxyHeader": "Forwarded",
          "clients": {
            "ops": {
              "note": "on call",
              "certificates": ["ops.internal"],
              "rules": [{"role": "viewer"}, {"role": "reader", "caches": ["shop-*"], "note": "for support"}]
            },
            "ci": {
              "tokens": [
                {
                  "sha256": "\(Self.hash)",
                  "created": "2026-12-21T10:00:00Z",
                  "expires": "2027-03-21T10:00:00Z",
                  "note": "runner 7"
                }
              ],
              "rules": [{"role": "locker", "locks": ["ci/*"], "caches": [], "from": ["10.0.0.0/8", "2001:db8::/32"]}]
            }
          }
        }

        """

    @Test
    func `a policy is written as it was read, with the notes and the order of clients`() throws {
        #expect(try AccessPolicy(Self.full).text == Self.full)
        #expect(try AccessPolicy("{}").text == "{\n  \"clients\": {}\n}\n")
    }

    @Test
    func `a byte order mark and the line breaks of Windows change nothing`() throws {
        let text = "\u{FEFF}" + Self.full.replacing("\n", with: "\r\n")
        #expect(try AccessPolicy(text).text == Self.full)
        #expect(problem(with: "\u{FEFF}{\r\n\"clients\": {},\r\n\"x\": 1}")?.hasPrefix("access.json: line 3: ") == true)
    }

    @Test
    func `a single text stands for a list of one, and a day means its end`() throws {
        let policy = try AccessPolicy(
            """
            {"proxies": "10.0.0.5", "clients": {"a": {"tokens": {"sha256": "\(Self.hash.uppercased())", "expires": "2026-12-23"},
            "rules": {"role": "Locker", "locks": "a/*"}}}}
            """
        )
        #expect(policy.text.contains("\"expires\": \"2026-12-23T23:59:59Z\""))
        #expect(policy.text.contains("{\"role\": \"locker\", \"locks\": [\"a/*\"]}"))
    }

    @Test(arguments: [
        ("{\n\"clients\": {\"a\": {\n\"rules\": [{\"role\": \"loker\"}]}}}", 3, "'loker' is not a role"),
        ("{\n\"clients\": {\"a\": {\"rules\": [{\n\"role\": \"locker\",\n\"lock\": \"a\"}]}}}", 4, "no member 'lock'"),
        ("{\"clients\": {\"a\": {\"rules\": [\n{\"locks\": \"a\"}]}}}", 2, "needs the member 'role'"),
        ("{\"clients\": {\"a\": {\"rules\": {\"role\": \"viewer\", \"locks\": [\"a\",\n\"a{b}\"]}}}}", 2, "brace"),
        ("{\"clients\": {\"a\": {\"rules\": {\"role\": \"viewer\", \"locks\": [\"\"]}}}}", 1, "empty"),
        ("{\"clients\": {\"a\": {\"rules\": {\"role\": \"viewer\", \"caches\": [\"a b\"]}}}}", 1, "no cache matches"),
        (
            "{\"clients\": {\"a\": {\"rules\": {\"role\": \"viewer\", \"from\":\n\"10.0.0.1/8\"}}}}", 2,
            "write 10.0.0.0/8"
        ),
        ("{\"clients\": {\"a\": {\"rules\": {\"role\": \"scraper\", \"locks\": \"a\"}}}}", 1, "whole server"),
        ("{\"clients\": {\"a\": {\"rules\": {\"role\": \"administrator\", \"locks\": \"a\"}}}}", 1, "whole server"),
        ("{\"clients\": {\"a\":\n{}}}", 2, "no rules"),
        ("{\"clients\": {\"a\": {\"rules\": {\"role\": \"viewer\", \"locks\":\nnull}}}}", 2, "'locks' is null"),
        ("{\"clients\": {\"a\": {\"rules\": {\"role\": \"viewer\", \"from\":\nnull}}}}", 2, "'from' is null"),
        ("{\"clients\":\n[]}", 2, "name for each client"),
        ("{\"clients\": {\n\"a b\": {}}}", 2, "'a b' cannot be the name"),
        ("{\"clients\": {\"a\": {},\n\"a\": {}}}", 2, "'a' is there twice"),
        ("{\"clients\": {\"a\": {\"tokens\": [{}]}}}", 1, "sha256"),
        ("{\"clients\": {\"a\": {\"tokens\": [{\"sha256\": 5}]}}}", 1, "quotation marks"),
        ("{\"proxies\":\n\"proxy.internal\"}", 2, "not a network"),
        ("{\"proxyHeader\": \"X-Real-IP\"}", 1, "X-Forwarded-For or Forwarded"),
        ("{\"clients\": {},}", 1, "extra comma"), ("{\n// ci\n}", 2, "no comments"),
        ("{'a': 1}", 1, "double quotation"),
        ("{\"clients\" {}}", 1, "colon"), ("{\"clients\": {} \"a\": 1}", 1, "comma"),
        ("{}\n{}", 2, "after the last bracket"),
        ("", 1, "too early"), ("{\n\"note\": \"a", 2, "too early"),
        ("{\"note\": \"a\n\"}", 1, "does not end on its line"),
        ("{\"note\": \"\\x\"}", 1, "escape"), ("{\"note\": \"\\ud83d\"}", 1, "escape"), ("[]", 1, "object"),
        ("nul", 1, "JSON"), ("{\"proxies\":\n10.0.0.1}", 2, "double quotation"),
        ("{\"note\":\n2027-01-31}", 2, "double quotation"), ("{\"note\": nightly}", 1, "double quotation"),
        ("\u{FEFF}{\"note\": \"\\n\",\n\"n\\u006fte\": 1}", 2, "'note' is there twice"),
        ("\u{FEFF}{\"note\": \"\\n\",\n\n\"other\":\n1e999}", 3, "no member 'other'"),
        (String(repeating: "[", count: 100_000), 1, "nested"),
    ])
    func `a mistake is reported with its line and its cause`(text: String, line: Int, cause: String) throws {
        let message = try #require(problem(with: text))
        #expect(message.hasPrefix("access.json: line \(line): ") && message.contains(cause), "\(message)")
    }

    @Test
    func `control characters are written as escapes`() throws {
        let note = #""\"\u000a\u001b\u007f\u0085é""#
        #expect(try AccessPolicy("{\"note\": \(note)}").text.contains(note))
    }

    @Test
    func `a token in the place of its hash is not repeated in the error`() throws {
        let token = "hf_ci_0123456789abcdefghjkmnpqrstvwxyz"
        let message = try #require(problem(with: "{\"clients\": {\"ci\": {\"tokens\": [{\"sha256\": \"\(token)\"}]}}}"))
        #expect(message.contains("sha256sum") && !message.contains(token))
    }

    @Test(arguments: [
        "2026-12-21T10:00:00Z": "2026-12-21T10:00:00Z", "2026-12-21T10:00:00.250+01:00": "2026-12-21T09:00:00Z",
        "2028-02-29": "2028-02-29T23:59:59Z", "2027-02-29": nil, "2027-01-31T25:00:00Z": nil,
        "2027-01-31T12:00:00": nil, "2027-01-31 12:00:00": nil, "2027-01-31T12:00:00+25:00": nil,
        "2027-01-31 12:00:00Z": "2027-01-31T12:00:00Z", "2027-01-31T12:00:00+0000": "2027-01-31T12:00:00Z",
        "2027-01-31 12:00:00 +0130": "2027-01-31T10:30:00Z", "2027-01-31 12:00:00.123456-05": "2027-01-31T17:00:00Z",
        "2027-01-31 12:00 UTC": "2027-01-31T12:00:00Z", "2027-01-31t12:00:00z": "2027-01-31T12:00:00Z",
        "2027-01-31T12:00:00Zero": nil, "31.01.2027": nil, "90d": nil, "": nil,
    ])
    func `only times that exist are read`(text: String, normal: String?) {
        let policy = try? AccessPolicy(
            "{\"clients\": {\"a\": {\"rules\": {\"role\": \"viewer\"}, \"tokens\": "
                + "{\"sha256\": \"\(Self.hash)\", \"expires\": \"\(text)\"}}}}"
        )
        #expect(policy.map { $0.text.contains("\"expires\": \"\(normal ?? "?")\"") } == normal.map { _ in true })
    }

    @Test
    func `two clients cannot have the same certificate`() throws {
        let client = "{\"certificates\": [\"x\"], \"rules\": {\"role\": \"viewer\"}}"
        let message = try #require(problem(with: "{\"clients\": {\"a\": \(client), \"b\": \(client)}}"))
        #expect(message.contains("belongs to a and to b"))
    }

    @Test
    func `no cut-off or changed text stops the program`() {
        let bytes = Array(Self.full.utf8)
        var generator = SeededGenerator(state: 7)
        for length in stride(from: 0, to: bytes.count - 2, by: 3) {
            #expect(problem(with: String(decoding: bytes[..<length], as: UTF8.self)) != nil)
        }
        for _ in 0..<500 {
            var changed = bytes
            for _ in 0..<3 {
                changed[Int.random(in: 0..<changed.count, using: &generator)] = .random(in: 0...127, using: &generator)
            }
            // A text that can be read can also be written and read again.
            if let policy = try? AccessPolicy(String(decoding: changed, as: UTF8.self)) {
                #expect(problem(with: policy.text) == nil, "\(policy.text)")
            }
        }
    }
}

private struct SeededGenerator: RandomNumberGenerator {
    var state: UInt64

    mutating func next() -> UInt64 {
        self.state = self.state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
        return (self.state ^ self.state >> 33) &* 0xFF51_AFD7_ED55_8CCD
    }
}
