// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// Repeats a call, and tells `Benchmarks/instructions.py` which part of the run to count.
struct CountedRun {
    /// Makes one call for each ID in the range.
    typealias Calls = @Sendable (_ task: Int, _ ids: Range<Int>) async throws -> Void

    /// All keys have the same number of digits.
    private static let firstID = 1 << 45

    /// The number of concurrent tasks.
    let tasks: Int
    /// The number of counted calls of all tasks together.
    let calls: Int

    /// Warms up with a quarter of the calls, and then makes the counted calls. Each run uses the same IDs.
    func measure(_ calls: @escaping Calls) async throws {
        let counted = self.calls / self.tasks
        try await self.makeCalls(from: Self.firstID + self.calls, perTask: counted / 4, using: calls)
        Self.waitForScript(saying: "ready")
        // Callgrind is told to dump its counts at each call of this function.
        getppid()
        try await self.makeCalls(from: Self.firstID, perTask: counted, using: calls)
        getppid()
        Self.waitForScript(saying: "done")
    }

    /// Pauses until a line arrives or the input ends, so that the script can read a server's counters.
    static func waitForScript(saying state: String) {
        print(state)
        fflush(nil)
        _ = readLine()
    }

    private func makeCalls(from first: Int, perTask count: Int, using calls: @escaping Calls) async throws {
        try await withThrowingDiscardingTaskGroup { group in
            for task in 0..<self.tasks {
                let start = first + task * count
                group.addTask { try await calls(task, start..<start + count) }
            }
        }
    }
}
