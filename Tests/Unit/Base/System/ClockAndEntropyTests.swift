// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem
import Testing

struct ClockAndEntropyTests {
    @Test func `the boot time does not go back`() {
        let (first, second) = (BootTime.now, BootTime.now)
        #expect(0 < first && first <= second)
    }

    @Test func `the wall clock has fixed widths, and the same time in each unit`() {
        #expect(WallClock.timeOfDay.wholeMatch(of: /\d\d:\d\d:\d\d\.\d{3}/) != nil)
        #expect(WallClock.timestamp.wholeMatch(of: /\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z/) != nil)
        let seconds = [
            WallClock.sinceEpoch.components.seconds, WallClock.milliseconds / 1000, WallClock.microseconds / 1_000_000,
        ]
        #expect(seconds.allSatisfy { abs($0 - Int64(time(nil))) < 86_400 })
    }

    @Test(arguments: [0, 1, 32, 33, 100])
    func `entropy fills every word, also beyond one system call`(count: Int) throws {
        let words = try #require(SystemEntropy.words(count))
        #expect(Set(words).subtracting([0]).count == count)
        #expect(SystemEntropy.bytes(count)?.count == count)
    }

    @Test func `a thread runs on a processor`() { #expect(Processor.current >= 0) }
}
