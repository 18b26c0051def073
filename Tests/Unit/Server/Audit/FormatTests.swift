// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastCore
import Testing

@testable import HoldfastAudit

@Suite("Entries of an audit log")
struct FormatTests {
    private func encode(_ entry: AuditEntry, key: AuditKey? = nil) -> [UInt8] {
        AuditLine.encode(entry.limited, after: .origin, key: key).line.dropLast()
    }

    @Test("an entry says who, what, when, from where, how it ended and why")
    func members() throws {
        var entry = AuditEntry(
            .forceRelease,
            by: AuditActor(name: "ci", role: "admin", address: "10.0.1.9"),
            on: "nightly",
            outcome: .refused(code: "notHeld"),
            reason: "stuck"
        )
        entry.time = Date(timeIntervalSince1970: 1_797_822_000.25)
        entry.details = ["b": "2", "a": "1"]
        let text = String(decoding: self.encode(entry), as: UTF8.self)
        let start =
            #"{"v":1,"seq":1,"time":"2026-12-21T03:00:00.250Z","kind":"change","action":"lock.force-release","#
            + #""actor":"ci","role":"admin","from":"10.0.1.9","resource":"nightly","outcome":"refused","#
            + #""code":"notHeld","reason":"stuck","details":{"a":"1","b":"2"},"prev":"0000"#
        #expect(text.hasPrefix(start))
    }

    /// A log that `holdfast serve` has written with the key of ``LogFolder``.
    private static let storedLines: [String] = [
        #"{"v":1,"seq":1,"time":"2026-12-26T19:37:47.427Z","kind":"log","action":"log.opened","outcome":"ok","#
            + #""details":{"process":"16885"},"key":"93027f50","#
            + #""prev":"0000000000000000000000000000000000000000000000000000000000000000","#
            + #""hash":"525340d43be319b0d83e3a2fb1c4afc5db1c93b717090368204aa39cdf6d6eb0","#
            + #""sig":"a7de728fa36d6822c15319182d695d69ca30155b738edb138a2bcdda2a25a8f6"}"#,
        #"{"v":1,"seq":2,"time":"2026-12-26T19:37:47.585Z","kind":"access","action":"access.granted","#
            + #""actor":"local","role":"operator scraper","from":"127.0.0.1","outcome":"ok","key":"93027f50","#
            + #""prev":"525340d43be319b0d83e3a2fb1c4afc5db1c93b717090368204aa39cdf6d6eb0","#
            + #""hash":"fc29465ca140195f12788914db514a67792ca14f6269ebe02e9ec249dc38c2ba","#
            + #""sig":"79330b47627de43eef5d8911addc7b5d385bd9ce036c135dfdc7cb323479152f"}"#,
        #"{"v":1,"seq":3,"time":"2026-12-26T19:37:47.597Z","kind":"change","action":"lock.revoke","#
            + #""actor":"local","role":"operator scraper","from":"127.0.0.1","resource":"Größe","outcome":"ok","#
            + #""reason":"a\"\\/\u000A\u0009\u001B\u007F\u0085\u200B\u202E\uE000é🔒\uDB40\uDC01","key":"93027f50","#
            + #""prev":"fc29465ca140195f12788914db514a67792ca14f6269ebe02e9ec249dc38c2ba","#
            + #""hash":"c5e8194b76975c09631e0a40ce2e8e3223de8e190c4aa27e9db4bd7029ac214c","#
            + #""sig":"5ca3e3dff97d07dc457984bde49f7aa259f74ce000058316cedd8d74e13047f4"}"#,
    ]

    @Test("a stored log keeps its hashes and signatures")
    func storedLog() throws {
        let log = try LogFolder()
        try log.replace(Self.storedLines.map { $0 + "\n" }.joined())
        let report = try log.verify()
        #expect(report.fault == nil && report.count == 3)
    }

    @Test("an entry is written with the bytes of a stored log")
    func storedBytes() throws {
        var entry = AuditEntry(
            .revoke,
            by: AuditActor(name: "local", role: "operator scraper", address: "127.0.0.1"),
            on: "Größe",
            reason: "a\"\\/\n\t\u{1B}\u{7F}\u{85}\u{200B}\u{202E}\u{E000}é🔒\u{E0001}"
        )
        entry.time = Date(timeIntervalSince1970: 1_798_313_867.5975)
        let previous = try #require(AuditLine.link(of: Array(Self.storedLines[1].utf8)[...])).head
        let line = AuditLine.encode(entry, after: previous, key: LogFolder.key).line
        #expect(line == Array("\(Self.storedLines[2])\n".utf8), "\(String(decoding: line, as: UTF8.self))")
    }

    @Test("of the id of a request only the first digits are recorded")
    func request() throws {
        let id = try #require(RequestID(secret: "0123456789abcdef0123456789abcdef"))
        var entry = AuditEntry(.acquire, by: nil)
        entry.identify(by: id)
        let text = String(decoding: self.encode(entry), as: UTF8.self)
        #expect(text.contains(#""request":"01234567""#))
        #expect(!text.contains("89abcdef"))
    }

    @Test(
        "any text survives as JSON on one line, without characters that could harm a terminal",
        arguments: [
            "a\"b\\c", "line\nend\r\n", "\u{1B}[2J", "\u{202E}gpj.exe", "Größe 東京 🔒", "\u{0}\u{7F}\u{85}\u{2028}",
            "\u{E000}\u{10FFFF}", "\",\"prev\":\"", "}",
        ]
    )
    func escaped(text: String) throws {
        var entry = AuditEntry(.revoke, by: AuditActor(name: text, role: text, address: text), on: text, reason: text)
        entry.details = [text: text]
        let line = self.encode(entry, key: LogFolder.key)
        let record = try #require(AuditRecord(line: line))
        #expect(record.actor == text)
        #expect(record.role == text)
        #expect(record.address == text)
        #expect(record.resource == text)
        #expect(record.reason == text)
        #expect(record.details == [text: text])
        #expect(!line.contains { $0 < 0x20 || $0 == 0x7F })
        let link = try #require(AuditLine.link(of: line[...]))
        #expect(link.isUnchanged)
        #expect(link.keyID == LogFolder.key.id)
    }

    @Test("long texts are cut at a character, and every line can be read again")
    func long() throws {
        for sign in ["\u{1}", "é", "\u{E000}", "🔒"] {
            let text = String(repeating: sign, count: 5000)
            let action = AuditAction(text, kind: .change)
            var entry = AuditEntry(
                action,
                by: AuditActor(name: text, role: text, address: text),
                on: text,
                outcome: .failed(code: text),
                reason: text
            )
            for index in 0..<100 { entry.details["\(index)\(text)"] = text }
            let line = self.encode(entry, key: LogFolder.key)
            #expect(line.count < AuditLine.maximumLength)
            #expect(AuditLine.link(of: line[...])?.isUnchanged == true)
            let record = try #require(AuditRecord(line: line))
            #expect(record.details?.count == AuditEntry.maximumDetails)
            let name = try #require(record.actor)
            #expect(name.hasSuffix("…"))
            #expect(text.hasPrefix(name.dropLast()))
            #expect(name.utf8.count > 250)
        }
    }

    @Test("the text of a head can be read again, and nothing else is a head")
    func head() throws {
        let digits = String(repeating: "0a", count: 32)
        for text in ["1:\(digits)", "812:\(digits):\(digits)"] { #expect(AuditHead(text)?.description == text) }
        let wrong = [
            "", "1", "0:\(digits)", "-1:\(digits)", "1:\(digits)0", "1:\(digits.uppercased())", "1:\(digits):",
            "99999999999999999999:\(digits)", "1:\(digits):\(digits):\(digits)",
        ]
        for text in wrong { #expect(AuditHead(text) == nil, "\(text)") }
    }

    @Test("a key is at least 32 characters long, is the same with a newline, and does not reveal itself")
    func key() throws {
        let secret = "correct horse battery staple 1234"
        let key = try AuditKey(secret)
        #expect(try AuditKey("\n \(secret)\r\n") == key)
        #expect(throws: AuditError.self) { try AuditKey("  " + String(repeating: "x", count: 31) + "  ") }
        var dumped = "\(key) \(String(reflecting: key))"
        dump(key, to: &dumped)
        #expect(!dumped.contains("horse") && !dumped.contains("104"))
    }
}
