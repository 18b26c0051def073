// SPDX-License-Identifier: Apache-2.0

#if Encryption
import HoldfastCache
import Testing

@testable import HoldfastEncryption

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

@Suite
struct RotationTests {
    private static let start = Date(timeIntervalSince1970: 1_772_355_600)  // 2026-03-01T09:00:00Z
    private static let (distribution, lifetime) = (Duration.seconds(600), Duration.seconds(86_400))
    private static let (old, new) = (0x1F3A_9C01, 0x1F3A_9C02) as (UInt32, UInt32)

    /// The file before the rotation and after each of its steps.
    private static func steps(_ text: String = "") throws -> [KeyFile] {
        let before = try KeyFile(text).adding(SampleKeys.key(1), at: Self.start)
        let added = try before.adding(SampleKeys.key(2), at: Self.start)
        let promoted = try added.promoting(Self.new, at: Self.start + 600, afterDistribution: Self.distribution)
        let retired = try promoted.retiring(Self.old, at: Self.start + 600 + 86_400, afterLifetime: Self.lifetime)
        return [before, added, promoted, retired]
    }

    @Test
    func `processes before and after each step read each other's values`() throws {
        let rings = try Self.steps().map { try KeyRing($0) }
        #expect(rings.map(\.primaryID) == [Self.old, Self.old, Self.new, Self.new])
        for (before, after) in zip(rings, rings.dropFirst()) {
            for (writer, reader) in [(before, after), (after, before)] {
                #expect(try reader.open(writer.seal([1, 2], authenticating: [3]), authenticating: [3]) == [1, 2])
            }
        }
        // A skipped step is a miss with a reason, in both directions.
        for (writer, reader) in [(rings[0], rings[3]), (rings[2], rings[0])] {
            let value = try writer.seal([1], authenticating: [])
            #expect(throws: CacheEncryptionError.unknownKey(writer.primaryID)) {
                try reader.open(value, authenticating: [])
            }
        }
    }

    @Test(arguments: ["\n", "\r\n"])
    func `the text keeps comments, other lines and line breaks`(newline: String) throws {
        let secret = SampleKeys.base64
        let text = [
            "# Keys of the shop", "", "  '1f3a9c55'  primary  \(secret)  # from Anna", "# The end", "",
        ].joined(separator: newline)
        let added = try KeyFile(text).adding(SampleKeys.key(2), at: Self.start)
        let line = "1f3a9c02 xaes-256-gcm next 2026-03-01T09:00:00Z \(try SampleKeys.key(2).base64)"
        #expect(added.text == text + line + newline)
        let promoted = try added.promoting(Self.new, at: Self.start + 60, afterDistribution: .zero)
        let names = "6e616d65 xaes-256-gcm previous \(try #require(promoted.keyForNames).base64)"
        let expected = [
            "# Keys of the shop", "", names + " # keep this line: it hashes keys and tags",
            "1f3a9c55 xaes-256-gcm previous 2026-03-01T09:01:00Z \(secret) # from Anna",
            "# The end", line.replacing("next 2026-03-01T09:00", with: "primary 2026-03-01T09:01"), "",
        ]
        #expect(promoted.text == expected.joined(separator: newline))
        let retired = try promoted.retiring(0x1F3A_9C55, at: Self.start + 60, afterLifetime: .zero)
        #expect(retired.text == (expected[..<3] + expected[4...]).joined(separator: newline))
        // What is written is read again.
        #expect(try KeyFile(promoted.text).entries.map(\.since) == promoted.entries.map(\.since))
        #expect(try KeyFile(promoted.text).text == promoted.text)
    }

    @Test
    func `a key is added to a file without a last line break`() throws {
        let text = "1f3a9c55 primary \(SampleKeys.base64)"
        let added = try KeyFile(text).adding(SampleKeys.key(2), at: Self.start)
        #expect(added.text.hasPrefix(text + "\n1f3a9c02 ") && added.text.hasSuffix("=\n"))
    }

    @Test
    func `each step is refused too early, with the time when it is possible`() throws {
        let steps = try Self.steps()
        let early = #expect(throws: KeyRingError.self) {
            try steps[1].promoting(Self.new, at: Self.start + 599, afterDistribution: Self.distribution)
        }
        #expect(early?.message.hasSuffix("promote it after 2026-03-01T09:10:00Z") == true)
        let needed = #expect(throws: KeyRingError.self) {
            try steps[2].retiring(Self.old, at: Self.start + 86_999, afterLifetime: Self.lifetime)
        }
        #expect(needed?.message.hasSuffix("remove it after 2026-03-02T09:10:00Z") == true)
        // Without a time in the file, the age is unknown.
        let file = try KeyFile("1f3a9c55 \(SampleKeys.base64)").adding(SampleKeys.key(1), at: Self.start)
        let unknown = #expect(throws: KeyRingError.self) {
            try file.retiring(0x1F3A_9C55, at: Self.start, afterLifetime: Self.lifetime)
        }
        #expect(unknown?.message.contains("does not say since when it is previous") == true)
        #expect(try file.retiring(0x1F3A_9C55, at: Self.start, afterLifetime: .zero).entries.count == 1)
    }

    @Test
    func `the primary key cannot be removed, and unknown and equal keys are refused`() throws {
        let steps = try Self.steps()
        let primary = #expect(throws: KeyRingError.self) {
            try steps[1].retiring(Self.old, at: .distantFuture, afterLifetime: .zero)
        }
        #expect(primary?.message.contains("promote another key first") == true)
        let unknown = #expect(throws: KeyRingError.self) {
            try steps[1].promoting(7, at: Self.start, afterDistribution: .zero)
        }
        #expect(unknown?.message == "there is no key 00000007, only: 1f3a9c01, 1f3a9c02")
        #expect(throws: KeyRingError.self) {
            try steps[1].promoting(Self.old, at: Self.start, afterDistribution: .zero)
        }
        #expect(throws: KeyRingError.self) { try steps[1].adding(SampleKeys.key(2), at: Self.start) }
    }

    @Test
    func `a promotion is taken back at once, and a key that never encrypted is removed at once`() throws {
        let steps = try Self.steps()
        let back = try steps[2].promoting(Self.old, at: Self.start + 601, afterDistribution: Self.distribution)
        #expect(back.entries.map(\.role) == [.primary, .previous])
        #expect(try steps[1].retiring(Self.new, at: Self.start, afterLifetime: Self.lifetime).entries.count == 1)
    }
}
#endif
