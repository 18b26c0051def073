// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastCore
import Testing

@testable import HoldfastAudit

@Suite("Verification of an audit log")
struct VerificationTests {
    let log: LogFolder

    init() throws {
        self.log = try LogFolder()
        try self.log.write(9)  // and log.opened: 10 entries
    }

    private func fault(heads: [AuditHead] = []) throws -> AuditFault? { try self.log.verify(heads: heads).fault }

    @Test("an intact log passes, with and without its key")
    func intact() throws {
        for keys in [[], [LogFolder.key]] {
            let report = try self.log.verify(keys)
            #expect(report.fault == nil)
            #expect(report.count == 10)
            #expect(report.first == 1)
            #expect(report.head?.sequence == 10)
            #expect(!report.isClosed)
        }
    }

    @Test("a changed entry is named")
    func changed() throws {
        try self.log.edit { $0[4] = $0[4].replacing("lock 4", with: "lock 5") }
        let fault = try #require(try self.fault())
        #expect(fault.problem == .changed)
        #expect(fault.description == "\(self.log.path), line 5: entry 5 was changed")
    }

    @Test("every changed byte shows")
    func anyByte() throws {
        try self.log.edit { $0.removeLast(8) }
        let text = try self.log.text
        let line = try #require(text.utf8.firstIndex(of: UInt8(ascii: "\n")))
        let end = text.utf8.distance(from: text.startIndex, to: line)
        for place in 0..<end {
            var bytes = Array(text.utf8)
            bytes[place] ^= 1
            try Data(bytes).write(to: URL(filePath: self.log.path))
            #expect(try self.fault() != nil, "byte \(place)")
        }
    }

    @Test("removed entries are counted")
    func removed() throws {
        try self.log.edit { $0.removeSubrange(3...5) }
        let fault = try #require(try self.fault())
        #expect(fault.problem == .removed)
        #expect(fault.line == 4)
        #expect(fault.message == "entries 4 to 6 are missing")
    }

    @Test("moved and copied entries are told from removed ones")
    func reordered() throws {
        try self.log.edit { $0.swapAt(4, 5) }
        #expect(try self.fault()?.problem == .reordered)
        try self.log.edit { $0.swapAt(4, 5) }
        #expect(try self.fault() == nil)
        try self.log.edit { $0.insert($0[2], at: 7) }
        #expect(try self.fault()?.problem == .reordered)
    }

    @Test("an entry of another log does not fit")
    func replaced() throws {
        let other = try LogFolder()
        try other.write(9)
        let foreign = try other.lines[6]
        try self.log.edit { $0[6] = foreign }
        #expect(try self.fault()?.problem == .replaced)
    }

    @Test("a cut-off end shows with a noted head, and only then")
    func cutOff() throws {
        let head = try #require(try self.log.verify().head)
        #expect(try self.fault(heads: [head]) == nil)
        try self.log.edit { $0.removeLast(2) }
        #expect(try self.fault() == nil)
        let fault = try #require(try self.fault(heads: [head]))
        #expect(fault.problem == .cutOff)
        #expect(fault.line == 8)
        try self.log.replace("")
        #expect(try self.fault()?.problem == .cutOff)
    }

    @Test("a log that was written anew does not have the noted head")
    func anew() throws {
        let head = try #require(try self.log.verify().head)
        try self.log.replace("")
        try self.log.write(12)
        #expect(try self.fault() == nil)
        #expect(try self.fault(heads: [head])?.problem == .otherHead)
    }

    @Test("a noted head of an earlier file asks for that file")
    func earlier() throws {
        let head = try #require(try self.log.verify().head)
        try self.log.write(3)
        try self.log.edit { $0.removeFirst(11) }
        #expect(try self.fault() == nil)
        #expect(try self.fault(heads: [head])?.problem == .missingFile)
    }

    @Test("another key, a forged signature and a missing one are told apart")
    func signatures() throws {
        let other = try AuditKey("another key with more than 32 characters")
        #expect(try self.log.verify([other]).fault?.problem == .otherKey)
        #expect(try self.log.verify([other, LogFolder.key]).fault == nil)
        let lines = try self.log.lines
        try self.log.edit { lines in
            let digit = lines[3].dropLast(2).last == "0" ? "1" : "0"
            lines[3] = lines[3].dropLast(3) + digit + #""}"#
        }
        #expect(try self.fault()?.problem == .wrongSignature)
        try self.log.edit { $0[3] = lines[3].replacing(/,"sig":"[0-9a-f]*"/, with: "") }
        #expect(try self.fault()?.problem == .unsigned)
        #expect(try self.log.verify([]).fault == nil)
    }

    @Test("entries from before there was a key are accepted at the start, and counted")
    func laterKey() throws {
        let log = try LogFolder()
        try log.write(4, .unsigned)
        #expect(try log.verify().fault?.problem == .unsigned)
        try log.write(2)
        let report = try log.verify()
        #expect(report.fault == nil)
        #expect(report.unsignedCount == 5)
        try log.write(1, .unsigned)
        #expect(try log.verify().fault?.problem == .unsigned)
    }

    @Test("a head that was not signed with the key is refused")
    func forgedHead() throws {
        let head = try #require(try self.log.verify().head)
        let forged = AuditHead(sequence: head.sequence, hash: head.hash, signature: head.hash)
        #expect(throws: AuditError.self) { try self.log.verify(heads: [forged]) }
        let unsigned = AuditHead(sequence: head.sequence, hash: head.hash)
        #expect(try self.log.verify(heads: [unsigned]).fault == nil)
    }

    @Test("foreign lines and newer versions are named")
    func foreign() throws {
        let text = try self.log.text
        try self.log.edit { $0.insert("hello", at: 2) }
        #expect(try self.fault()?.problem == .foreign)
        #expect(try self.fault()?.line == 3)
        try self.log.replace(text + "hello\n")
        #expect(try self.fault()?.line == 11)
        try self.log.replace(text + String(repeating: "x", count: 300_000) + "\n")
        #expect(try self.fault()?.line == 11)
        try self.log.replace(text + "{\"v\":2,\"seq\":11}\n")
        #expect(try self.fault()?.problem == .unknownVersion)
    }

    @Test("line ends, a byte order mark and empty lines of a copy do no harm")
    func copied() throws {
        let text = try self.log.text
        try self.log.replace("\u{FEFF}" + text.replacing("\n", with: "\r\n") + "\r\n")
        #expect(try self.fault() == nil)
        #expect(try self.log.verify().count == 10)
        try self.log.replace(String(text.dropLast()))
        #expect(try self.log.verify().count == 10)
    }

    @Test(
        "a file that is not text says so",
        arguments: [([0x1F, 0x8B, 8, 0], "compressed"), ([0xFF, 0xFE, 0x7B, 0], "UTF-16")] as [([UInt8], String)]
    )
    func encoded(start: [UInt8], word: String) throws {
        try Data(start).write(to: URL(filePath: self.log.path))
        let error = #expect(throws: AuditError.self) { try self.log.verify() }
        #expect(error?.description.contains(word) == true)
    }

    @Test("random damage never stops the program, and always shows")
    func damaged() throws {
        var generator = SplitMix64(seed: 25)
        let bytes = Array(try self.log.text.utf8)
        for round in 0..<100 {
            var damaged = bytes
            let place = Int.random(in: 0..<bytes.count - 1, using: &generator)
            let length = Int.random(in: 1...min(700, bytes.count - 1 - place), using: &generator)
            let new = (0..<Int.random(in: 0...20, using: &generator)).map { _ in
                UInt8.random(in: 0...255, using: &generator)
            }
            damaged.replaceSubrange(place..<place + length, with: new)
            try Data(damaged).write(to: URL(filePath: self.log.path))
            let report = try self.log.verify()
            #expect(report.fault != nil || report.count < 10, "round \(round), byte \(place)")
        }
    }
}
