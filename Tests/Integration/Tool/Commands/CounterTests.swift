// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastTestSupport
import Testing

@Suite(.timeLimit(.minutes(15)))
struct CounterTests {
    /// Each increment reads, adds and writes in three steps of a shell, so that most increments would be lost without
    /// the lock.
    @Test
    func `eight processes increment a counter under holdfast run without losing a step`() async throws {
        let directory = try TestDirectory()
        try directory.write("0\n", to: "counter")
        let (processes, increments) = (8, Trials.count(quick: 5, thorough: 200))
        let file = "\(directory.path)/counter"
        // The script uses only built-in commands of the shell, so that most of the time is spent on locks.
        let increment = "read n < \(file); echo $((n + 1)) > \(file)"
        let loop =
            "i=0; while [ $i -lt \(increments) ]; do \"$HOLDFAST\" run counter -- sh -c '\(increment)' || exit 1; "
            + "i=$((i + 1)); done"
        let counters = try (0..<processes).map { number in
            try HoldfastProcess(["run", "loop-\(number)", "--", "sh", "-c", loop], in: directory)
        }
        for counter in counters {
            let result = await counter.end()
            #expect(result.status == 0, "\(result.errors)")
        }
        #expect(directory.text("counter") == "\(processes * increments)")
    }
}
