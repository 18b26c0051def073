// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import HoldfastCache

private let records = [
    JournalRecord(.set, version: 1, key: "a", payload: [1, 2, 3]),
    JournalRecord(.set, version: 2, key: "b", payload: []),
    JournalRecord(.remove, version: 3, key: "ä/c"),
    JournalRecord(.settled, version: 1),
    JournalRecord(.set, version: 4, key: "b", payload: Array(repeating: 0xA7, count: 40)),
    JournalRecord(.parked, version: 3),
]

private func file(_ records: [JournalRecord], id: UInt64 = 7) -> (bytes: [UInt8], ends: [Int]) {
    var bytes = JournalFormat.head(id: id, highestVersion: 0)
    var ends = [bytes.count]
    for record in records {
        bytes += JournalFormat.bytes(of: record, id: id, offset: bytes.count)
        ends.append(bytes.count)
    }
    return (bytes, ends)
}

@Suite("The file format of a journal")
struct JournalFormatTests {
    @Test("records are decoded completely and in order")
    func whole() throws {
        let (bytes, _) = file(records)
        let contents = try JournalFormat.contents(bytes)
        #expect(contents.lines.map(\.record) == records)
        #expect(contents.end == bytes.count)
        #expect(contents.highestVersion == 4)
    }

    @Test("a truncated file has all complete records")
    func torn() throws {
        let (bytes, ends) = file(records)
        for cut in ends[0]...bytes.count {
            let contents = try JournalFormat.contents(Array(bytes.prefix(cut)))
            let whole = ends.lastIndex { $0 <= cut } ?? 0
            #expect(contents.lines.map(\.record) == Array(records.prefix(whole)), "cut at \(cut)")
            #expect(contents.end == ends[whole])
        }
        for cut in 0..<ends[0] {
            #expect(throws: JournalFormat.Fault.self) { try JournalFormat.contents(Array(bytes.prefix(cut))) }
        }
    }

    @Test("zeros at the end, as after a power failure, are not a record")
    func zeros() throws {
        let (bytes, ends) = file(records)
        for cut in ends[5]...bytes.count {
            let padded = bytes.prefix(cut) + Array(repeating: 0, count: 100)
            let contents = try JournalFormat.contents(Array(padded))
            #expect(contents.lines.count == (cut == bytes.count ? 6 : 5), "cut at \(cut)")
        }
    }

    @Test("a changed bit before the last record is an error with its position, and never a lost record")
    func damaged() throws {
        let (bytes, ends) = file(records)
        for place in 0..<ends[5] {
            var changed = bytes
            changed[place] ^= 1 << (place % 8)
            let expected = ends.last { $0 <= place } ?? 0
            do {
                _ = try JournalFormat.contents(changed)
                Issue.record("a change at \(place) was not noticed")
            } catch .damaged(let offset) {
                #expect(offset == expected)
            } catch .foreign {
                #expect(place < 5)
            }
        }
    }

    @Test("a record of another file or position is rejected")
    func bound() throws {
        let (bytes, ends) = file(records)
        let other = JournalFormat.head(id: 8, highestVersion: 0)
        #expect(try JournalFormat.contents(other + bytes[ends[0]...]).lines.isEmpty)
        let twice = bytes[..<ends[1]] + bytes[ends[0]..<ends[1]]
        #expect(try JournalFormat.contents(Array(twice)).lines.count == 1)
    }

    @Test("keys that are equal as strings and differ in bytes are different keys")
    func canonicalEquivalence() {
        var book = JournalIndex()
        book.add(JournalRecord(.set, version: 1, key: "\u{E9}", payload: []), offset: 0, length: 1)
        book.add(JournalRecord(.set, version: 2, key: "e\u{301}", payload: []), offset: 1, length: 1)
        #expect(book.entries.count == 2)
    }
}
