// SPDX-License-Identifier: Apache-2.0

import Holdfast

/// True errors: requests for a lock that another worker keeps all end with `timeout`.
///
/// So many wait at a time that some wait inside their process, and reach the store just before their limit.
struct BusyLockCheck: ProgressCheck {
    let name = "100 requests for a busy lock"

    func run(in scenario: Scenario) async throws {
        let held = try await scenario.acquire("report", in: 2)
        await scenario.inTasks(100, interval: .milliseconds(25)) { _ in
            do {
                let lock = try await scenario.acquire("report", in: 0, waitLimit: .seconds(2))
                scenario.record("a request got the lock", against: .keepsLocks)
                await scenario.release(lock)
            } catch let error as CallError where error.hasCode(.timeout) {
                return
            }
        }
        await scenario.release(held)
    }
}
