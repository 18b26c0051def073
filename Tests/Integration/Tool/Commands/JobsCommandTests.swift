// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastConsole
import HoldfastKit
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite(.timeLimit(.minutes(15)))
struct JobsCommandTests {
    private struct Broken: Error {}

    @Test
    func `a failed job is listed as one, and its records are no locks`() async throws {
        let (directory, files) = (try TestDirectory(), try TemporaryDirectory.make(prefix: "holdfast-jobs-"))
        defer { TemporaryDirectory.remove(files) }
        try await withHoldfast(url: "sqlite:\(files)/locks.db") { holdfast in
            await #expect(throws: Broken.self) {
                try await holdfast.locks.runScheduled("nightly", every: .interval(.seconds(1))) { _ in throw Broken() }
            }
            try await holdfast.locks.once("message", keptFor: .seconds(3600)) { _ in }
        }
        let end = try await directory.script(
            #"""
            export HOLDFAST_STORE=sqlite:\#(files)/locks.db
            holdfast jobs | grep -q '^nightly .* failed .*Broken()$' || exit 1
            holdfast jobs 'n*' --format json | grep -q '"outcome":"failed"' || exit 2
            [ "$(holdfast ls --format json)" = '[]' ] || exit 3
            time=$(holdfast jobs | awk 'NR == 2 { print $2 }')
            holdfast why "nightly/$time" > why; grep -q 'record.*has failed' why && ! grep -q revoke why || exit 4
            holdfast why message/done | grep -q 'record.*is done' || exit 5
            holdfast jobs --forget nightly > /dev/null || exit 6
            [ "$(holdfast jobs --format json)" = '[]' ] || exit 7
            holdfast jobs --forget nightly; [ $? = 1 ] || exit 8
            """#
        )
        #expect(end == .exited(0), "\(directory.text("said"))")
    }
}
