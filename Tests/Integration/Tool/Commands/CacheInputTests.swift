// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import Foundation
import HoldfastCache
import HoldfastCommands
import HoldfastRedisCache
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import Testing

/// The input of `holdfast cache`: compared by bytes, checked strictly, and limited in size.
@Suite("What is put into a cache on the command line", .timeLimit(.minutes(15)))
struct CacheInputTests {
    /// Two texts that are equal for Swift, but not for a server.
    private static let (one, two) = ("caf\u{E9}", "cafe\u{301}")

    /// Whether a text contains another one, byte for byte.
    private static func has(_ text: String, _ part: String) -> Bool {
        Array(text.utf8).firstRange(of: Array(part.utf8)) != nil
    }

    @Test("tags that are equal for Swift are one tag, whatever their bytes")
    func tags() async throws {
        let stage = try await CacheStage()
        let name = stage.cache
        #expect(try await stage.run("set", name, "both", "1", "--tag", Self.one, "--tag", Self.two).status == 0)
        let both = try await stage.run("get", name, "both", "--format", "json").output
        #expect(Self.has(both, #""tags":["\#(Self.one)"]"#), "\(both)")
        let lines = [
            #"{"key":"a","value":1,"tags":["\#(Self.one)","\#(Self.one)"]}"#,
            #"{"key":"b","value":1,"tags":["\#(Self.two)"]}"#,
            #"{"key":"both2","value":1,"tags":["\#(Self.one)","\#(Self.two)"]}"#,
        ]
        #expect(try await stage.run(["warm", name, "@"], input: lines.joined(separator: "\n")).status == 0)
        #expect(try await stage.run("invalidate", name, "--tag", Self.two).status == 0)
        let states = try await stage.run("ls", name, "--format", "jsonl").output.split(separator: "\n")
        for key in ["a", "b", "both", "both2"] {
            #expect(states.contains { $0.hasPrefix(#"{"key":"\#(key)","state":"invalidated""#) }, "\(key): \(states)")
        }
        let again = try await stage.run(["warm", name, "@", "--if-absent"], input: lines.joined(separator: "\n"))
        #expect(again.output == "loaded 3 of 3 lines, kept 0\n", "\(again.errors)")
        // Each of the two invalidates an entry that has both tags, even if no other entry is read.
        for tag in [Self.one, Self.two] {
            #expect(try await stage.run("set", name, "both", "1", "--tag", Self.one, "--tag", Self.two).status == 0)
            #expect(try await stage.run("invalidate", name, "--tag", tag).status == 0)
            #expect(try await stage.run("get", name, "both").status == 1)
        }
    }

    @Test("a key is found, removed and expired in each Unicode normalisation")
    func spellings() async throws {
        let stage = try await CacheStage()
        let name = stage.cache
        for (written, asked) in [(Self.one, Self.two), (Self.two, Self.one)] {
            #expect(try await stage.run("set", name, written, "1").status == 0)
            #expect(try await stage.run("get", name, asked).output == "1\n")
            #expect(try await stage.run("explain", name, asked).output.contains("is fresh"))
            #expect(try await stage.run("rm", name, asked).output == "removed 1 key\n")
            #expect(try await stage.run("get", name, written).status == 1)
        }
        // Version 0.1.0 stores the entry under the bytes of the key.
        try await stage.write([(Self.two, Array("2".utf8))])
        #expect(try await stage.run("get", name, Self.two).output == "2\n")
        #expect(try await stage.run("invalidate", name, "--key", Self.two).output.hasPrefix("removed '"))
        #expect(try await stage.run("get", name, Self.two).status == 1)
    }

    @Test("caches whose names have different bytes are counted separately")
    func names() async throws {
        let stage = try await CacheStage()
        let name = stage.cache
        let (one, two) = (name + Self.one, name + Self.two)
        #expect(try await stage.run("set", one, "k", "1").status == 0)
        for key in ["k", "l"] { #expect(try await stage.run("set", two, key, "1").status == 0) }
        let all = try await stage.run("stats", "--format", "json").output
        #expect(Self.has(all, #"{"name":"\#(one)","entries":1,"#), "\(all)")
        #expect(Self.has(all, #"{"name":"\#(two)","entries":2,"#), "\(all)")
        let first = try await stage.run("stats", one, "--format", "json").output
        #expect(Self.has(first, #"{"name":"\#(one)","entries":1,"#) && !Self.has(first, two))
    }

    @Test(
        "JSON is checked strictly by the standard",
        arguments: [
            ("1", true), (" [1, -0.5e+3, 0, 10E2] ", true), (#"{"a":{"b":[{},[],"\u00e9\n\"\/"]},"c":null}"#, true),
            ("true", true), ("[1,]", false), (#"{"a":1,}"#, false), ("[,1]", false), ("[1,,2]", false), ("{,}", false),
            ("01", false), ("1.", false), (".5", false), ("+1", false), ("1e", false), ("- 1", false), ("tru", false),
            ("[1", false), ("[1}", false), ("]", false), ("", false), ("1 2", false), (#"{"a"}"#, false),
            (#"{a:1}"#, false),
            (#"{"a":1 "b":2}"#, false), (#""\x""#, false), (#""\u12g4""#, false), ("\"\u{1}\"", false), ("\"", false),
            ("\"\n\"", false), ("'a'", false), ("NaN", false), ("[1]//", false), ("\u{FEFF}1", false),
            ("\u{A0}1", false),
            (String(repeating: "[", count: 500) + String(repeating: "]", count: 500), true),
            (String(repeating: "[", count: 100_000) + String(repeating: "]", count: 100_000), false),
        ]
    )
    func grammar(text: String, isJSON: Bool) {
        #expect(JSONCheck.isValue(Array(text.utf8)) == isJSON)
        #expect((JSONText(text.utf8) != nil) == isJSON)
    }

    @Test("text that only lenient parsers accept as JSON is rejected, and never printed as JSON")
    func lax() async throws {
        let stage = try await CacheStage()
        let name = stage.cache
        for value in ["[1,]", #"{"a":1,}"#, "[1,,2]"] {
            let set = try await stage.run("set", name, "k", value)
            #expect(set.status == 65 && set.errors.contains("not JSON") && set.output.isEmpty, "\(set.errors)")
        }
        #expect(try await stage.run("get", name, "k").status == 1)
        let lines = [
            "\u{FEFF}" + #"{"key":"a","value":1}"#, #"{"key":"b","value":[1,]}"#, #"{"key":"c","value":1,}"#,
            #"{"key":"d","value":1}"#,
        ]
        let warm = try await stage.run(["warm", name, "@"], input: lines.joined(separator: "\n"))
        #expect(warm.status == 65 && warm.output == "loaded 0 of 4 lines, 2 bad\n")
        #expect(warm.errors.contains("line 2: it is not JSON, column 23: there is an extra comma"), "\(warm.errors)")
        #expect(warm.errors.contains("line 3: it is not JSON") && warm.errors.contains("--skip-bad"))
        #expect(try await stage.run("get", name, "d").status == 1)
        // An earlier version accepted this value.
        try await stage.write([("old", Array("[1,]".utf8))])
        #expect(try await stage.run("get", name, "old").status == 65)
        #expect(try await stage.run("get", name, "old", "--format", "json").output.hasSuffix(#""value":null}"# + "\n"))
        #expect(try await stage.run("get", name, "old", "--raw").output == "[1,]")
    }

    @Test("a value that is slightly too large is a wrong line, and the others are loaded")
    func nearlyTooLarge() async throws {
        let stage = try await CacheStage()
        let name = stage.cache
        func line(_ key: String, _ bytes: Int) -> String {
            #"{"key":"\#(key)","value":"\#(String(repeating: "x", count: bytes - 2))","tags":["t"]}"#
        }
        // The entry also contains its description, and space for the longest name of a writer.
        let most = CacheLimits.largestValue - 64 - Envelope.longestWriter
        let lines = [#"{"key":"a","value":1}"#, line("b", most + 1), line("c", most), #"{"key":"d","value":1}"#]
        let warm = try await stage.run(["warm", name, "@", "--skip-bad"], input: lines.joined(separator: "\n"))
        #expect(warm.status == 65 && warm.output == "loaded 3 of 4 lines, 1 bad\n", "\(warm.errors)")
        #expect(warm.errors.hasPrefix("holdfast: line 2: a value with these tags must have at most \(most) bytes"))
        #expect(
            warm.errors.contains("1 value has more than 1048576 bytes: only services with a larger maximumSharedValue")
        )
        // The text without its quotes.
        #expect(try await stage.run("get", name, "c", "--raw").output.utf8.count == most - 2)
        #expect(
            try await stage.run("explain", name, "c").output.contains("if their maximumSharedValue is not smaller")
        )
        #expect(try await stage.run("get", name, "d").status == 0)
        #expect(try await stage.run("get", name, "b").status == 1)
    }

    @Test("an aborted `warm` reports its progress")
    func tally() async throws {
        let stage = try await CacheStage()
        let name = stage.cache
        let dead = try await stage.run(
            [
                "warm", name, "@", "--skip-bad", "--format", "json", "--store",
                "redis://\(ClosedPort.address)?timeout=100ms",
            ],
            input: #"{"key":"a","value":1}"# + "\nx\n"
        )
        #expect(dead.status == 69 && dead.output == #"{"lines":2,"loaded":0,"kept":0,"bad":1}"# + "\n")
    }

    @Test("`warm` without permission for the channel loads all values, and reports that services were not notified")
    func untold() async throws {
        let stage = try await CacheStage()
        let name = stage.cache
        let user = try stage.user(RedisCachePermissions.rules() + ["resetchannels"])
        let lines = (0..<700).map { #"{"key":"k\#($0)","value":1}"# }.joined(separator: "\n")
        let warm = try await stage.run(["warm", name, "@", "--store-file", user], input: lines)
        #expect(warm.status == 69 && warm.output == "loaded 700 of 700 lines\n", "\(warm.output)")
        #expect(warm.errors.hasPrefix("holdfast: the values are loaded, but running services were not notified: "))
        #expect(warm.errors.contains("&hfc:bus") && !warm.errors.contains("RedisCachePermissions"), "\(warm.errors)")
        #expect(try await stage.run("get", name, "k699").status == 0)
        let bad = try await stage.run(["warm", name, "@", "--skip-bad", "--store-file", user], input: "x\n" + lines)
        #expect(bad.status == 65 && bad.errors.contains("were not notified"))
    }

    @Test("a time to live above the limit is rejected, and `explain` reports the real one")
    func lifetimes() async throws {
        let stage = try await CacheStage()
        let name = stage.cache
        for life in ["31d", "30d1ms"] {
            let set = try await stage.run("set", name, "k", "1", "--ttl", life)
            #expect(set.status == 78 && set.errors.contains("at most 30 days"), "\(set.errors)")
        }
        let none = try await stage.run("set", name, "k", "1", "--ttl", "0")
        #expect(none.status == 78 && none.errors.contains("above zero") && !none.errors.contains("timeToLive"))
        let line = try await stage.run(["warm", name, "@"], input: #"{"key":"k","value":1,"ttl":"31d"}"#)
        #expect(line.status == 65 && line.errors.contains("line 1: a time to live must be at most 30 days"))
        #expect(try await stage.run("set", name, "longest", "1", "--ttl", "30d").status == 0)
        #expect(try await stage.run("set", name, "endless", "1").status == 0)
        for key in ["longest", "endless"] {
            let json = try await stage.run("get", name, key, "--format", "json").output
            let kept = try #require(json.firstMatch(of: /"kept_left_s":([0-9.]+)/)?.output.1)
            let there = try #require(Double(try stage.server.execute("PTTL", "hfc:\(name):\(key)")))
            #expect(abs(try #require(Double(kept)) - there / 1000) < 60, "\(kept)")
        }
        let explanation = try await stage.run("explain", name, "endless").output
        #expect(explanation.contains("is fresh until it is deleted in 29d23h"), "\(explanation)")
    }

    /// A text as Windows programs write it.
    private static func utf16(_ text: String, isBigEndian: Bool = false) -> [UInt8] {
        ("\u{FEFF}" + text).utf16.flatMap { unit -> [UInt8] in
            let (high, low) = (UInt8(unit >> 8), UInt8(truncatingIfNeeded: unit))
            return isBigEndian ? [high, low] : [low, high]
        }
    }

    @Test("values are read in UTF-8 and UTF-16")
    func encodings() async throws {
        let stage = try await CacheStage()
        let name = stage.cache
        let text = #"{"key":"k","value":"Größe 👍"}"#
        let files: [[UInt8]] = [
            Array("\u{FEFF}\(text)".utf8), Self.utf16(text), Self.utf16(text, isBigEndian: true),
            Self.utf16(text + "\r\n"), Self.utf16("[\(text)]"),
        ]
        for (number, bytes) in files.enumerated() {
            let file = stage.directory.fresh("input")
            try Data(bytes).write(to: URL(filePath: file))
            let warm = try await stage.run("warm", name, file)
            #expect(warm.status == 0 && warm.output == "loaded 1 of 1 lines\n", "\(number): \(warm.errors)")
            #expect(try await stage.run("get", name, "k", "--raw").output == "Größe 👍")
            #expect(try await stage.run("rm", name, "k").output == "removed 1 key\n")
        }
        let script = #"cat '\#(try stage.file("\u{FEFF}[\(text)]"))' | "$HOLDFAST" cache warm '\#(name)' -"#
        let piped = try await HoldfastProcess.run(
            ["run", name, "--", "sh", "-c", script],
            in: stage.directory,
            variables: ["HOLDFAST_STORE": stage.url]
        )
        #expect(piped.output == "loaded 1 of 1 lines\n", "\(piped.errors)")
        let latin = stage.directory.fresh("input")
        try Data(#"{"key":"k","value":"Gr"#.utf8 + [0xF6] + #"e"}"#.utf8).write(to: URL(filePath: latin))
        let warm = try await stage.run("warm", name, latin)
        #expect(
            warm.status == 65 && warm.errors.contains("save it as UTF-8"),
            "\(warm.errors)"
        )
    }

    @Test("the elements of a list are loaded like lines, and none if one is wrong")
    func lists() async throws {
        let stage = try await CacheStage()
        let name = stage.cache
        let list = """
            [
              {"key": "1", "value": {"names": ["a,b", "]"], "text": "\\\\"}},{"key": "2",
               "value": 2},
              {"key": "3", "value": 3}
            ]

            """
        #expect(try await stage.run(["warm", name, "@"], input: list).output == "loaded 3 of 3 lines\n")
        #expect(try await stage.run("get", name, "1").output.contains(#"["a,b", "]"]"#))
        #expect(try await stage.run(["warm", name, "@"], input: "[]").output == "loaded 0 of 0 lines\n")
        for (bad, message) in [
            (#"[{"key":"a","value":1},"# + "\n]", "line 2: "),
            (#"[{"key":"a","value":1}"#, "line 1: the list does not end"),
            (#"[{"key":"a","value":1}"# + "\n" + #"{"key":"b","value":1}]"#, "line 2: it is not JSON"),
            (#"[{"key":"a","value":1}]"# + "\n" + "x", "line 2: there is more text after the list"),
            (#"[{"key":"a","value":1}, 5]"#, "not an object"),
            ("[" + #"{"key":"a","value":{"# + "\n" + #""b":1,"b":2}}]"#, "line 2: it is ambiguous JSON"),
        ] {
            let warm = try await stage.run(["warm", name, "@"], input: bad)
            #expect(warm.status == 65 && warm.errors.contains(message), "\(bad): \(warm.errors)")
            #expect(try await stage.run("get", name, "a").status == 1, "\(bad)")
        }
    }

    @Test(
        "the message for a wrong value contains the position and the cause",
        arguments: [
            ("{\n  \"name\": \"anvil\",\n  \"price\": 12,\n}\n", "line 4, column 1: there is an extra comma"),
            ("{\"a\":1}\n{\"a\":2}\n", "line 2, column 1: there is more text after the value"),
            ("", "the value is not complete"),
            ("{\"a\":1}\r{\"a\":2}\r", "a carriage return alone"),
            ("{'a':1}", "double quotes"), ("{\"a\":1, \"a\":2}", "column 9: this name appears twice"),
            ("[1, // one\n2]", "no comments"),
            ("{\"a\": \"b\nc\"}", "line 1, column 9: a string contains a line break"),
            ("[\"a", "a string does not end"),
            ("[\"\\x\"]", "an invalid escape"), ("{\"é\": ü}", "column 7: this is unexpected here"),
            (String(repeating: "[", count: 600), "more than 512 levels deep"),
        ]
    )
    func faults(text: String, message: String) throws {
        let fault = try #require(JSONCheck.fault(in: Array(text.utf8)))
        #expect(fault.description.contains(message), "\(fault)")
    }

    @Test("a raw text is unchanged after set and get, and a negative key needs --")
    func words() async throws {
        let stage = try await CacheStage()
        let name = stage.cache
        for text in ["He said \"hello\"", "{not JSON", " a\tb\n", "\u{FEFF}x", ""] {
            #expect(try await stage.run("set", name, "k", text, "--raw").status == 0)
            let back = try await stage.run("get", name, "k", "--raw").output
            #expect(Array(back.utf8) == Array(text.utf8))
        }
        #expect(try await stage.run("set", name, "--ttl", "5m", "--", "-5", "1").status == 0)
        let wrong = try await stage.run("get", name, "-5")
        #expect(wrong.status == 64 && wrong.errors.contains("holdfast cache get NAME -- -5"), "\(wrong.errors)")
        #expect(try await stage.run("get", name, "--", "-5").output == "1\n")
    }

    @Test("`rm` reports which keys existed")
    func removals() async throws {
        let stage = try await CacheStage()
        let name = stage.cache
        for key in ["eu/1", "eu/2"] { #expect(try await stage.run("set", name, key, "1").status == 0) }
        #expect(try await stage.run("rm", name, "eu/*").output == "removed nothing: 'eu/*' was not in the cache\n")
        #expect(
            try await stage.run("rm", name, "eu/1", "eu/3").output
                == "removed 1 of 2 keys; the others were not in the cache\n"
        )
        let json = try await stage.run("rm", name, "eu/1", "eu/2", "--format", "jsonl").output.split(separator: "\n")
        #expect(json.map { $0.hasSuffix(#""found":true}"#) } == [false, true])
        #expect(
            try await stage.run("rm", name, "eu/1", "eu/2").output
                == "removed nothing: none of the 2 keys was in the cache\n"
        )
        #expect(
            try await stage.run("invalidate", name, "--key", "eu/2").output
                == "removed nothing: 'eu/2' was not in the cache\n"
        )
    }

    @Test("a warming list may have numbers and null, as an export from SQL has them")
    func exportedList() async throws {
        let stage = try await CacheStage()
        let lines = [
            #"{"key":42,"value":1,"ttl":300,"tags":null}"#, #"{"key":-9007199254740993,"value":2,"tags":[7,"a"]}"#,
        ]
        let warmed = try await stage.run(["warm", stage.cache, "@"], input: lines.joined(separator: "\n"))
        #expect(warmed.status == 0, "\(warmed.errors)")
        #expect(try await stage.run("get", stage.cache, "42").output == "1\n")
        #expect(try await stage.run("get", stage.cache, "--", "-9007199254740993").output == "2\n")
        #expect(try await stage.run("invalidate", stage.cache, "--tag", "7").status == 0)
        #expect(try await stage.run("get", stage.cache, "--", "-9007199254740993").status == 1)
        for key in ["4.2e1", "42.0", "null", "true"] {
            let refused = try await stage.run(["warm", stage.cache, "@"], input: #"{"key":\#(key),"value":1}"#)
            #expect(refused.status != 0 && refused.errors.contains("whole number"), "\(refused.errors)")
        }
    }

    @Test("a UUID is found in either case, and a cache can have both")
    func uuids() async throws {
        let stage = try await CacheStage()
        let (name, upper) = (stage.cache, "0B5E7C1A-4D2F-4A9B-8C3E-7F6D5A4B3C2D")
        let lower = upper.lowercased()
        #expect(try await stage.run("set", name, lower, "1").status == 0)
        #expect(try await stage.run("get", name, upper).output == "1\n")
        #expect(try await stage.run("set", name, upper, "2", "--tag", "users/\(lower)").status == 0)
        #expect(try await stage.run("get", name, lower).output == "2\n")
        #expect(try await stage.run("invalidate", name, "--tag", "users/\(upper)").status == 0)
        #expect(try await stage.run("get", name, lower).status == 1)
        #expect(try await stage.run("set", name, lower, "3").status == 0)
        #expect(try await stage.run("rm", name, upper).output == "removed 1 key\n")
        #expect(try await stage.run("get", name, lower).status == 1)

        try await stage.write([(lower, Array("4".utf8)), (upper, Array("5".utf8))])
        #expect(try await stage.run("get", name, upper).output == "5\n")
        #expect(try await stage.run("rm", name, upper).status == 0)
        #expect(try await stage.run("get", name, lower).output == "4\n")
        let warmed = try await stage.run(["warm", name, "@"], input: #"{"key":"\#(upper)","value":1}"#)
        #expect(warmed.errors.contains("reads its keys in lower case"))
    }
}
