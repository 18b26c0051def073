// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import HoldfastPython

/// The notes that the scripts write are compared here without a script, so both must hash values alike.
@Suite("Notes about plain values")
struct NoteTests {
    private static let now: Int64 = 1_797_840_782_000_000
    private static let nothing = String(repeating: "-", count: 40)

    private func note(digest: String, ends: Int64 = 0, removed: Int64 = 0, head: String = "") throws -> StoredNote {
        let numbers = [Self.now - 2_000_000, 0, 0, ends, removed].map { number in
            let text = String(number)
            return String(repeating: "0", count: 20 - text.utf8.count) + text
        }
        return try #require(StoredNote(Array((numbers.joined() + digest + head).utf8)))
    }

    @Test func `a value is known by its digest`() throws {
        // The SHA-1 of "7".
        let note = try self.note(digest: "902ba3cda1883801594b6e1b452790cc53948fda", head: "head")
        let entry = try #require(note.entry(value: Array("7".utf8), ttl: 100, now: Self.now))
        #expect(entry.version == 1_797_840_780_000_000 && entry.age == 2_000_000 && entry.head == Array("head".utf8))
        #expect(note.entry(value: Array("8".utf8), ttl: 100, now: Self.now) == nil)
        #expect(note.entry(value: nil, ttl: -2, now: Self.now) == nil)
    }

    @Test func `a long value is known by its length, both ends of its bytes, and its end`() throws {
        let value = (0..<2000).map { UInt8(truncatingIfNeeded: $0 / 8) }
        // The SHA-1 of "2000:", the first 256 bytes and the last 256.
        let note = try self.note(digest: "97b3038a29dd51209fab1cbf78f6d13a7931eef1", ends: Self.now + 100_000)
        #expect(note.entry(value: value, ttl: 100, now: Self.now) != nil)
        #expect(note.entry(value: value, ttl: 98, now: Self.now) != nil)
        #expect(note.entry(value: value, ttl: 90, now: Self.now) == nil)
        #expect(note.entry(value: value, ttl: -1, now: Self.now) == nil)
        #expect(note.entry(value: value + [1], ttl: 100, now: Self.now) == nil)
    }

    @Test func `a removal counts until its end, and then the server decides`() throws {
        let removal = try self.note(digest: Self.nothing, removed: Self.now + 1)
        #expect(removal.entry(value: nil, ttl: -2, now: Self.now)?.version == 1_797_840_780_000_000)
        #expect(removal.entry(value: nil, ttl: -2, now: Self.now + 1) == nil)
        #expect(removal.entry(value: [1], ttl: 100, now: Self.now) == nil)
        let negative = try self.note(digest: Self.nothing, ends: Self.now + 1, head: "head")
        #expect(negative.entry(value: nil, ttl: -2, now: Self.now)?.head == Array("head".utf8))
        #expect(negative.entry(value: nil, ttl: -2, now: Self.now + 1) == nil)
    }

    @Test func `damaged notes are no notes`() {
        let valid = Array((String(repeating: "1", count: 100) + Self.nothing).utf8)
        #expect(StoredNote(valid) == nil, "the numbers are too large")
        #expect(StoredNote([]) == nil)
        #expect(StoredNote([UInt8](repeating: 0xFF, count: 200)) == nil)
    }
}
