// SPDX-License-Identifier: Apache-2.0

import HoldfastGRDB
import HoldfastTestSupport
import Testing

@Suite("No call of an observed database returns while its closure runs", .timeLimit(.minutes(15)))
struct AwaitedClosureTests {
    @Test(arguments: [false, true])
    func `a cancelled call waits for its closure`(writes: Bool) async throws {
        let stage = try await Stage()
        try await ClosureContract.check(cancelling: true) { closure in
            guard writes else { return try await stage.database.read { _ in closure.block() } }
            try await stage.database.write { _ in closure.block() }
        } end: {
            try await Task.sleep(for: .milliseconds(100))
        }
    }
}
