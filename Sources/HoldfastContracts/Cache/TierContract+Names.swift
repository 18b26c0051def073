// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTiers

extension TierContract {
    /// Keys with special characters that a tier could misinterpret.
    private static let hostile: [String] = [
        "", " ", "a", "A", "\0", "a\0", "a\0b", "\n", "a\r\nb", "{", "}", "{}", "{a}", "{a}b", "a{}b", "a{b}c{d}", "}{",
        "{{a}}",
        "*", "a*", "?", "[a]", "[^a]", "\\", "\\*", "a-b", ":", "a:", ":a", "%3A", "%", "$1", "'", "\"", "ä",
        "a\u{308}", "日本",
        "👩‍👩‍👧‍👦", "\u{FEFF}", "m", "t:x", "{m", String(repeating: "k", count: CacheLimits.maximumKey),
        String(repeating: "é", count: CacheLimits.maximumKey / 2),
    ]

    /// Keys and namespaces.
    static let names: [Case] = [
        Case("Keys with special characters are supported and distinct") { bench in
            let keys = Self.hostile
            for (number, key) in keys.enumerated() { try await bench.write(key, text: "\(number)") }
            for (number, key) in keys.enumerated() {
                let payload = try await bench.read(key).payload
                try bench.check(payload == Array("\(number)".utf8), message: "key \(number) has a wrong value")
            }
            let listed = try await bench.keys()
            try bench.equal(Set(listed.map { Array($0.utf8) }), to: Set(keys.map { Array($0.utf8) }))
            // Remove every second key. The others must remain.
            for (number, key) in keys.enumerated() where number % 2 == 0 { _ = try await bench.remove(key) }
            let entries = try await bench.b.read(keys, in: bench.namespace).entries
            for (number, entry) in entries.enumerated() {
                try bench.check((entry.payload == nil) == (number % 2 == 0), message: "key \(number): \(entry)")
            }
        },
        Case("A list of keys has exactly the keys with the given prefix") { bench in
            let keys = [
                "users/1", "users/2", "users", "usersAbc", "Users/1", "us*rs/1", "a[b]c", "a[b]d", "ab", "\\x", "x",
            ]
            for key in keys { try await bench.write(key, text: "1") }
            _ = try await bench.remove("never there")
            for prefix in ["", "users/", "users", "us*", "a[b]", "a", "\\", "?", "none"] {
                let found = try await bench.keys(prefix)
                let expected = keys.filter { $0.utf8.starts(with: prefix.utf8) }
                try bench.check(Set(found).isSuperset(of: expected), message: "\(prefix): \(found)")
                try bench.check(found.allSatisfy { $0.utf8.starts(with: prefix.utf8) }, message: "\(prefix): \(found)")
            }
        },
        Case("Namespaces are isolated from each other") { bench in
            let base = bench.namespace
            let names = ["", "Abc", ":x", ":", "%3Ax", "{", "}", "{}", "{x}", "*", "?", "[a]", "\\", "ä", "\0", "%"].map
            {
                base + $0
            }
            let keys = ["k", "x:k", ":k", "m", "t:k", "", "{x}:k"]
            for name in names {
                for key in keys {
                    let write = TierWrite(key: key, payload: Array("\(name) \(key)".utf8), timeToLive: .seconds(60))
                    _ = try await bench.a.write([write], in: name)
                }
                _ = try await bench.a.invalidate(.tag(name), in: name, keepFor: .seconds(60))
            }
            for name in names {
                let entries = try await bench.b.read(keys, in: name).entries
                let expected = keys.map { Array("\(name) \($0)".utf8) as [UInt8]? }
                try bench.check(entries.map(\.payload) == expected, message: "\(name) has entries of another namespace")
                try bench.equal(Set(try await bench.keys(in: name)), to: Set(keys))
                let generations = try await bench.b.marks(of: names, in: name)
                try bench.equal(generations.map { $0 > 0 }, to: names.map { $0 == name })
            }
            _ = try await bench.a.remove(keys, in: names[0], keepFor: .seconds(60))
            let others = try await bench.b.read(keys, in: names[1]).entries
            try bench.check(others.allSatisfy { $0.payload != nil }, message: "a removal reached another namespace")
        },
    ]

    /// Arguments that are refused without an effect.
    static let limits: [Case] = [
        Case("Arguments beyond a limit are refused with an error that names the limit") { bench in
            let start = try await bench.generations()
            let (tier, space) = (bench.a, bench.namespace)
            let write = { TierWrite(key: $0, payload: [], timeToLive: .seconds(60)) }
            let long = String(repeating: "k", count: CacheLimits.maximumKey + 1)
            let multibyte = String(repeating: "é", count: CacheLimits.maximumKey / 2 + 1)
            let second: Duration = .seconds(1)
            for key in [long, multibyte] {
                try await bench.refuses("1024") { _ = try await tier.read(["x", key], in: space) }
                try await bench.refuses("1024") { _ = try await tier.write([write("x"), write(key)], in: space) }
                try await bench.refuses("1024") { _ = try await tier.remove(["x", key], in: space, keepFor: second) }
                try await bench.refuses("1024") {
                    _ = try await tier.invalidate(.prefix(key), in: space, keepFor: second)
                }
                try await bench.refuses("1024") { _ = try await tier.keys(in: space, prefix: key, after: nil) }
            }
            let many = (0...CacheLimits.maximumBatch).map { "\($0)" }
            try await bench.refuses("512") { _ = try await tier.read(many, in: space) }
            try await bench.refuses("512") { _ = try await tier.write(many.map(write), in: space) }
            try await bench.refuses("512") { _ = try await tier.remove(many, in: space, keepFor: second) }
            try await bench.refuses("512") { _ = try await tier.marks(of: many, in: space) }
            let tag = String(repeating: "t", count: CacheLimits.maximumTag + 1)
            try await bench.refuses("128") { _ = try await tier.marks(of: [tag], in: space) }
            try await bench.refuses("128") { _ = try await tier.invalidate(.tag(tag), in: space, keepFor: second) }
            for name in ["", String(repeating: "n", count: CacheLimits.maximumNamespace + 1)] {
                try await bench.refuses("128") { _ = try await tier.read([], in: name) }
                try await bench.refuses("128") { _ = try await tier.write([write("x")], in: name) }
                try await bench.refuses("128") { _ = try await tier.remove(["x"], in: name, keepFor: second) }
                try await bench.refuses("128") { _ = try await tier.invalidate(.all, in: name, keepFor: second) }
                try await bench.refuses("128") { _ = try await tier.marks(of: ["x"], in: name) }
                try await bench.refuses("128") { _ = try await tier.keys(in: name, prefix: "", after: nil) }
            }
            // The refused calls had no effect.
            try bench.equal(try await bench.read("x"), to: .absent)
            try bench.equal(try await bench.generations().all, to: start.all)
            try bench.equal(try await bench.generations().prefixes, to: [:])
        },
        Case("Invalid cursors are refused") { bench in
            for cursor in ["x", "-1", "1:2:3", ""] {
                try await bench.refuses(nil) {
                    _ = try await bench.a.keys(in: bench.namespace, prefix: "", after: cursor)
                }
            }
        },
    ]
}
