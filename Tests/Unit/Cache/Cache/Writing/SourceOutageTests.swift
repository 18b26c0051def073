// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("Write-behind while the source is down", .timeLimit(.minutes(15)))
struct SourceOutageTests {
    @Test("an outage makes no dead letters", arguments: [1, 20], [true, false])
    func outage(keys: Int, failsByKey: Bool) throws {
        try simulate { clock in
            let written = try Written(clock: clock) { .behind($0, journal: PaperJournal()) }
            written.source.fail { changes in
                guard failsByKey else { return Failure() }
                return PartialWriteFailure(Dictionary(uniqueKeysWithValues: changes.map { ($0.key, Failure()) }))
            }
            try await written.run {
                for key in 0..<keys { try await written.cache.writeToSource("paid", for: "\(key)") }
                try await clock.sleep(for: .seconds(3600))
                #expect(written.cache.deadLetters().isEmpty)
                written.source.fail(nil)
                try await clock.sleep(for: .seconds(60))
                #expect(written.source.rows.count == keys)
            }
        }
    }

    @Test("a change that fails while others succeed becomes a dead letter")
    func poison() throws {
        try simulate { clock in
            let written = try Written(clock: clock) { .behind($0, journal: PaperJournal()) }
            written.source.fail { $0.contains { $0.key == "bad" } ? Failure() : nil }
            try await written.run {
                try await written.cache.writeToSource("1", for: "bad")
                for key in 0..<300 {
                    try await written.cache.writeToSource("1", for: "\(key)")
                    try await clock.sleep(for: .seconds(1))
                }
                #expect(written.cache.deadLetters().map(\.change.key) == ["bad"])
                #expect(written.source.rows.count == 300)
            }
        }
    }
}
