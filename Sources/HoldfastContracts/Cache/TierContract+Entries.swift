// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTiers

extension TierContract {
    /// Writes, and the conditions under which they are accepted.
    static let versions: [Case] = [
        Case("A client reads exactly the bytes that another one wrote") { bench in
            let payloads: [[UInt8]] = [
                [], [0], Array(0...255), Array("\r\n$-1\r\n".utf8), Array(repeating: 7, count: 300_000),
            ]
            for (number, payload) in payloads.enumerated() {
                let write = TierWrite(key: "\(number)", payload: payload, timeToLive: .seconds(60))
                let reply = try await bench.a.write([write], in: bench.namespace)
                let entry = try await bench.read("\(number)")
                try bench.check(entry.payload == payload, message: "payload \(number) was changed")
                try bench.equal(reply, to: [.written(version: entry.version)])
            }
        },
        Case("An entry reports its age") { bench in
            try await bench.write("x", text: "1")
            let ttl = bench.subject.shortLife
            try await bench.subject.pass(ttl)
            let age = try await bench.age(of: "x")
            try bench.check(
                age >= ttl * 0.9 && age < ttl + .seconds(30),
                message: "written \(ttl) ago, but the age is \(age)"
            )
            try await bench.write("x", text: "2")
            let next = try await bench.age(of: "x")
            try bench.check(next >= .zero && next < age, message: "written just now, but the age is \(next)")
        },
        Case("A missing key has no payload and version 0") { bench in
            let reading = try await bench.a.read(["x", "y"], in: bench.namespace)
            try bench.equal(reading.entries, to: [.absent, .absent])
            try bench.equal(reading.marks, to: TierMarks(current: reading.marks.current, all: reading.marks.all))
            try bench.check(reading.marks.admits("x", since: reading.marks.current), message: "no entry is valid")
            try bench.equal(try await bench.a.read([], in: bench.namespace).entries, to: [])
            try bench.equal(try await bench.a.write([], in: bench.namespace), to: [])
            try bench.equal(try await bench.a.remove([], in: bench.namespace, keepFor: .seconds(1)), to: [])
        },
        Case("The version of a key increases with every write and removal") { bench in
            var last: UInt64 = 0
            for round in 0..<20 {
                let writer = round % 2 == 0 ? bench : bench.exchanged
                let version: UInt64
                switch round % 4 {
                case 1: version = try await writer.remove("x")
                case 2: version = try await writer.write("x", text: "\(round)", if: .version(last))
                default: version = try await writer.write("x", text: "\(round)")
                }
                try bench.check(version > last, message: "version \(version) after \(last)")
                last = version
                try bench.equal(try await bench.read("x").version, to: version)
            }
        },
        Case("Versions also increase after the entry and its tombstone have expired") { bench in
            let first = try await bench.write("x", text: "1")
            let second = try await bench.remove("x", keepFor: bench.subject.shortLife)
            try await bench.passShortTTL()
            try bench.equal(try await bench.read("x"), to: .absent)
            let third = try await bench.write("x", text: "2", ttl: bench.subject.shortLife)
            try await bench.passShortTTL()
            try bench.equal(try await bench.read("x"), to: .absent)
            let fourth = try await bench.write("x", text: "3", if: .version(0))
            try bench.check(
                first < second && second < third && third < fourth,
                message: "\([first, second, third, fourth])"
            )
        },
        Case("A conditional write is refused for another version, and returns the present one") { bench in
            let first = try await bench.write("x", text: "1")
            let second = try await bench.write("x", text: "2", if: .version(first))
            for version in [0, 1, first, second + 1, .max] {
                let reply = try await bench.put("x", text: "3", if: .version(version))
                try bench.equal(reply, to: .refused(version: second))
            }
            try bench.equal(try await bench.read("x"), to: TierEntry(payload: Array("2".utf8), version: second))
        },
        Case("A conditional write is accepted when the entry no longer exists") { bench in
            let version = try await bench.write("x", text: "1", ttl: bench.subject.shortLife)
            try await bench.passShortTTL()
            let next = try await bench.write("x", text: "2", if: .version(version))
            try bench.check(next > version, message: "\(next) after \(version)")
            try await bench.write("never there", text: "1", if: .version(7))
        },
        Case("A write does not replace an entry with a higher fencing token") { bench in
            for (old, new, isWritten) in [
                (7, 6, false), (7, 7, true), (7, 8, true), (7, 0, true), (0, 1, true), (.max, .max - 1, false),
                (.max - 1, .max, true), (9, 10, true), (10, 9, false),
            ] as [(UInt64, UInt64, Bool)] {
                let version = try await bench.write("x", text: "old", token: old)
                let reply = try await bench.put("x", text: "new", if: .version(version), token: new)
                switch reply {
                case .written: try bench.check(isWritten, message: "\(new) was written over \(old)")
                case .refused(let present):
                    try bench.check(!isWritten, message: "\(new) was refused over \(old)")
                    try bench.equal(present, to: version)
                }
            }
            // Unconditional writes ignore tokens.
            try await bench.write("x", text: "old", token: 9)
            try await bench.write("x", text: "new", token: 1)
            try bench.equal(try await bench.read("x").payload, to: Array("new".utf8))
        },
        Case("Each write of a batch is accepted or refused separately") { bench in
            let version = try await bench.write("b", text: "1")
            let held = try await bench.write("d", text: "1", token: 9)
            let writes = [
                TierWrite(key: "a", payload: [1], timeToLive: .seconds(60), condition: .version(0)),
                TierWrite(key: "b", payload: [2], timeToLive: .seconds(60), condition: .version(version)),
                TierWrite(key: "c", payload: [3], timeToLive: .seconds(60)),
                TierWrite(key: "d", payload: [4], timeToLive: .seconds(60), condition: .version(held), token: 8),
                TierWrite(key: "e", payload: [5], timeToLive: .seconds(60), condition: .version(5)),
            ]
            var replies = try await bench.a.write(writes, in: bench.namespace)
            try bench.equal(replies.count, to: 5)
            try bench.equal(replies.remove(at: 3), to: .refused(version: held))
            for reply in replies {
                guard case .written = reply else { throw bench.broken("written", found: reply, line: #line) }
            }
            let reading = try await bench.b.read(["e", "d", "none", "c", "b", "a"], in: bench.namespace)
            try bench.equal(reading.entries.map(\.payload), to: [[5], Array("1".utf8), nil, [3], [2], [1]])
            try bench.equal(reading.entries[2], to: .absent)
        },
        Case("A batch can have the maximum number of keys") { bench in
            let keys = (0..<CacheLimits.maximumBatch).map { "\($0)" }
            let replies = try await bench.a.write(
                keys.map { TierWrite(key: $0, payload: Array($0.utf8), timeToLive: .seconds(60)) },
                in: bench.namespace
            )
            try bench.equal(replies.count, to: keys.count)
            let reading = try await bench.b.read(keys.reversed(), in: bench.namespace)
            try bench.equal(reading.entries.map(\.payload), to: keys.reversed().map { Array($0.utf8) })
            try bench.equal(Set(try await bench.keys()), to: Set(keys))
            let versions = try await bench.b.remove(keys, in: bench.namespace, keepFor: .seconds(60))
            try bench.equal(try await bench.a.read(keys, in: bench.namespace).entries.map(\.version), to: versions)
        },
    ]

    /// Several writers of one key.
    static let races: [Case] = [
        Case("Only one of several concurrent writes on the same version is accepted") { bench in
            let version = try await bench.write("x", text: "0")
            let replies = try await bench.concurrently(20) { number, client in
                try await client.put("x", text: "\(number)", if: .version(version))
            }
            try bench.equal(replies.count(where: \.isWritten), to: 1)
        },
        Case("Only one of several concurrent writes with equal bytes is accepted") { bench in
            for token: UInt64 in [0, 5] {
                try await bench.write("entry \(token)", text: "0")
                _ = try await bench.remove("removed \(token)")
                for key in ["entry \(token)", "removed \(token)", "missing \(token)"] {
                    let version = try await bench.read(key).version
                    let replies = try await bench.concurrently(10) { _, client in
                        try await client.put(key, text: "1", if: .version(version), token: token)
                    }
                    let winners = replies.count(where: \.isWritten)
                    try bench.check(winners == 1, message: "\(winners) writes of '\(key)' were accepted")
                }
            }
        },
        Case("A write is refused after an equal one on the same version") { bench in
            let seen = try await bench.write("x", text: "0")
            let version = try await bench.write("x", text: "1", if: .version(seen))
            for client in [bench, bench.exchanged] {
                try bench.equal(
                    try await client.put("x", text: "1", if: .version(seen)),
                    to: .refused(version: version)
                )
            }
        },
        Case("Concurrent updates that add 1 to an entry all count") { bench in
            try await bench.write("x", text: "0")
            _ = try await bench.concurrently(10) { _, client in
                // Each refusal follows the success of another task.
                for _ in 0..<10 {
                    let entry = try await client.read("x", by: client.a)
                    let count = Int(String(decoding: entry.payload ?? [], as: UTF8.self)) ?? 0
                    if try await client.put("x", text: "\(count + 1)", if: .version(entry.version)).isWritten { return }
                }
            }
            try bench.equal(String(decoding: try await bench.read("x").payload ?? [], as: UTF8.self), to: "10")
        },
        Case("Concurrent removals and writes without a condition all take effect, in some order") { bench in
            let versions = try await bench.concurrently(20) { number, client in
                number % 4 < 2 ? try await client.write("x", text: "1") : try await client.remove("x")
            }
            try bench.equal(Set(versions).count, to: 20)
            try bench.equal(try await bench.read("x").version, to: versions.max())
        },
    ]

    /// Removals and tombstones.
    static let removals: [Case] = [
        Case("A removed key has no payload and the version of its tombstone") { bench in
            try await bench.write("x", text: "1")
            let version = try await bench.remove("x")
            try bench.equal(try await bench.read("x"), to: TierEntry(payload: nil, version: version))
            let never = try await bench.remove("never there")
            try bench.equal(try await bench.read("never there"), to: TierEntry(payload: nil, version: never))
        },
        Case("A write is refused if it is based on a version before a removal") { bench in
            let seen = try await bench.write("x", text: "1", token: 9)
            let removed = try await bench.remove("x")
            for version in [0, seen] {
                try bench.equal(
                    try await bench.put("x", text: "stale", if: .version(version), token: 10),
                    to: .refused(version: removed)
                )
            }
            // The token belonged to the removed entry, so any token is accepted now.
            try await bench.write("x", text: "2", if: .version(removed), token: 3)
            try bench.equal(
                try await bench.remove("never there") > 0,
                to: true
            )
            let reply = try await bench.put("never there", text: "stale", if: .version(0))
            guard case .refused = reply else { throw bench.broken("refused", found: reply, line: #line) }
        },
        Case("The next lock holder replaces a value loaded under a lost lock if both saw one version") { bench in
            let seen = try await bench.write("x", text: "seen", token: 3)
            let late = try await bench.write("x", text: "late", if: .version(seen), token: 5)
            let next = try await bench.write("x", text: "next", if: .version(seen), token: 7)
            try bench.check(next > late, message: "version \(next) after \(late)")
            // A writer with a lower token, or with none, does not replace the new value.
            try bench.equal(
                try await bench.put("x", text: "later", if: .version(late), token: 6),
                to: .refused(version: next)
            )
            try bench.equal(
                try await bench.put("x", text: "none", if: .version(seen), token: 0),
                to: .refused(version: next)
            )
            let last = try await bench.write("x", text: "last", if: .version(seen), token: 8)
            try bench.equal(try await bench.read("x"), to: TierEntry(payload: Array("last".utf8), version: last))
            // The same for a key that did not exist.
            try await bench.write("y", text: "late", if: .version(0), token: 5)
            try await bench.write("y", text: "next", if: .version(0), token: 7)
        },
        Case("A write never replaces an entry that is based on a change it has not seen") { bench in
            let seen = try await bench.write("x", text: "seen", token: 3)
            let removed = try await bench.remove("x")
            let after = try await bench.write("x", text: "after", if: .version(removed), token: 5)
            try bench.equal(
                try await bench.put("x", text: "stale", if: .version(seen), token: 7),
                to: .refused(version: after)
            )
            let set = try await bench.write("x", text: "set")
            let loaded = try await bench.write("x", text: "loaded", if: .version(set), token: 5)
            try bench.equal(
                try await bench.put("x", text: "stale", if: .version(after), token: 7),
                to: .refused(version: loaded)
            )
            let plain = try await bench.write("x", text: "plain", token: 5)
            try bench.equal(
                try await bench.put("x", text: "stale", if: .version(loaded), token: 7),
                to: .refused(version: plain)
            )
            // The same applies after a late write was replaced.
            let late = try await bench.write("x", text: "late", if: .version(plain), token: 6)
            let next = try await bench.write("x", text: "next", if: .version(plain), token: 7)
            try bench.check(next > late, message: "version \(next) after \(late)")
            try bench.equal(
                try await bench.put("x", text: "stale", if: .version(loaded), token: 9),
                to: .refused(version: next)
            )
        },
        Case("An entry that expires before the tombstone it replaced leaves the tombstone") { bench in
            let seen = try await bench.write("x", text: "1")
            let removed = try await bench.remove("x")
            let version = try await bench.write("x", text: "2", ttl: bench.subject.shortLife, if: .version(removed))
            try bench.equal(try await bench.read("x"), to: TierEntry(payload: Array("2".utf8), version: version))
            // Replace the entry once more: this must not lose the tombstone either.
            let last = try await bench.write(
                "x",
                text: "3",
                ttl: bench.subject.shortLife,
                if: .version(version),
                token: 5
            )
            try bench.equal(
                try await bench.put("x", text: "4", if: .version(last), token: 4),
                to: .refused(version: last)
            )
            try await bench.passShortTTL()
            try bench.equal(try await bench.read("x"), to: TierEntry(payload: nil, version: last))
            for old in [0, seen, removed, version] {
                try bench.equal(try await bench.put("x", text: "stale", if: .version(old)), to: .refused(version: last))
            }
            try await bench.write("x", text: "5", if: .version(last), token: 4)
        },
        Case("An entry that expires before its own tombstone TTL leaves a tombstone") { bench in
            var write = TierWrite(key: "x", payload: Array("1".utf8), timeToLive: bench.subject.shortLife)
            write.tombstoneTTL = .seconds(600)
            _ = try await bench.a.write([write], in: bench.namespace)
            let version = try await bench.read("x").version
            try await bench.passShortTTL()
            try bench.equal(try await bench.read("x"), to: TierEntry(payload: nil, version: version))
            try bench.equal(try await bench.put("x", text: "stale", if: .version(0)), to: .refused(version: version))
            try await bench.write("x", text: "2", if: .version(version))
        },
        Case("A tombstone is needed again after an entry that outlived it was replaced by a shorter one") { bench in
            let seen = try await bench.write("x", text: "1")
            let removed = try await bench.remove("x", keepFor: .seconds(600))
            let long = try await bench.write("x", text: "2", ttl: .seconds(3600), if: .version(removed))
            let short = try await bench.write("x", text: "3", ttl: bench.subject.shortLife, if: .version(long))
            try await bench.passShortTTL()
            for old in [0, seen, removed, long] {
                let reply = try await bench.put("x", text: "stale", if: .version(old))
                try bench.equal(reply, to: .refused(version: short))
            }
        },
        Case("An entry that replaced a tombstone lives for its whole time to live") { bench in
            let removed = try await bench.remove("x", keepFor: bench.subject.shortLife)
            let version = try await bench.write("x", text: "2", if: .version(removed))
            try await bench.passShortTTL()
            try bench.equal(try await bench.read("x"), to: TierEntry(payload: Array("2".utf8), version: version))
        },
        Case("A second removal does not shorten the tombstone of the first one") { bench in
            let seen = try await bench.write("x", text: "1")
            _ = try await bench.remove("x")
            let second = try await bench.remove("x", keepFor: bench.subject.shortLife)
            try await bench.passShortTTL()
            try bench.equal(try await bench.put("x", text: "stale", if: .version(seen)), to: .refused(version: second))
        },
        Case("A tombstone expires") { bench in
            let seen = try await bench.write("x", text: "1")
            _ = try await bench.remove("x", keepFor: bench.subject.shortLife)
            try await bench.passShortTTL()
            try bench.equal(try await bench.read("x"), to: .absent)
            try await bench.write("x", text: "2", if: .version(seen))
        },
    ]

    /// Times to live.
    static let expiry: [Case] = [
        Case("An entry expires after its time to live, and not before") { bench in
            try await bench.write("short", text: "1", ttl: bench.subject.shortLife)
            try await bench.write("long", text: "1")
            try await bench.write("renewed", text: "1", ttl: bench.subject.shortLife)
            try await bench.write("renewed", text: "2")
            try bench.equal(try await bench.read("short").payload, to: Array("1".utf8))
            try await bench.passShortTTL()
            try bench.equal(try await bench.read("short"), to: .absent)
            try bench.equal(try await bench.read("long").payload, to: Array("1".utf8))
            try bench.equal(try await bench.read("renewed").payload, to: Array("2".utf8))
        },
        Case("Very short and very long times to live are supported") { bench in
            for ttl in [.zero, .nanoseconds(1), .milliseconds(-5)] as [Duration] {
                try await bench.write("x", text: "1", ttl: ttl)
                try await bench.subject.pass(.milliseconds(20))
                try bench.equal(try await bench.read("x"), to: .absent)
            }
            try await bench.write("x", text: "1", ttl: .seconds(Int64.max))
            _ = try await bench.a.remove(["y"], in: bench.namespace, keepFor: .seconds(Int64.max))
            let removed = try await bench.read("y").version
            let version = try await bench.write("y", text: "2", ttl: bench.subject.shortLife, if: .version(removed))
            try await bench.passShortTTL()
            try bench.equal(try await bench.read("y"), to: TierEntry(payload: nil, version: version))
            try bench.equal(try await bench.read("x").payload, to: Array("1".utf8))
        },
    ]
}

extension TierWriteReply {
    fileprivate var isWritten: Bool { if case .written = self { true } else { false } }
}
