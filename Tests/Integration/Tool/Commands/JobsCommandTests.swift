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
                let options = ScheduleOptions(continuesAfterFailure: false)
                try await holdfast.locks.runScheduled("nightly", every: .interval(.seconds(1)), options: options) { _ in
                    throw Broken()
                }
            }
            try await holdfast.locks.once("message", keptFor: .seconds(3600)) { _ in }
        }
        let end = try await directory.script(
            #"""
            export HOLDFAST_STORE=sqlite:\#(files)/locks.db
            holdfast jobs | grep -q '^nightly .* failed .*Broken()$' || exit 1
            holdfast jobs 'n*' --format json | grep -q '"outcome":"failed"' || exit 2
            [ "$(holdfast ls --format json)" = '[]' ] || exit 3
            holdfast why message/done | grep -q 'record.*is done' || exit 5
            holdfast doctor > /dev/null || exit 9
            holdfast doctor --health > /dev/null; case $? in 1 | 2) ;; *) exit 10 ;; esac
            holdfast jobs --forget nightly > /dev/null || exit 6
            holdfast doctor --health > /dev/null || exit 11
            [ "$(holdfast jobs --format json)" = '[]' ] || exit 7
            holdfast jobs --forget nightly; [ $? = 1 ] || exit 8
            """#
        )
        #expect(end == .exited(0), "\(directory.text("said"))")
    }

    @Test
    func `a job is paused, run, retried and resumed, with entries in the audit log`() async throws {
        let directory = try TestDirectory()
        let files = try TemporaryDirectory.make(prefix: "holdfast-jobs-")
        defer { TemporaryDirectory.remove(files) }
        let times = Collector<String>()
        try await withHoldfast(url: "sqlite:\(files)/locks.db") { holdfast in
            try holdfast.schedule("leap", every: .cron("0 3 29 2 *")) { run in
                times.append("\(run.time)")
                if times.values.count != 2 { throw Broken() }
            }
            try await eventually { try await !holdfast.locks.jobs().isEmpty }
            let end = try await directory.script(
                #"""
                export HOLDFAST_STORE=sqlite:\#(files)/locks.db
                holdfast jobs --pause leap; [ $? = 64 ] || exit 1
                holdfast jobs --pause leap --reason 'bank down' || exit 2
                holdfast jobs >list 2>&1; grep -q 'paused .* 0 3 29 2 . UTC' list && grep -q ' by .*: bank down' list || exit 3
                export HOLDFAST_AUDIT_FILE=audit.log
                holdfast jobs --run leap --wait 2>error; [ $? = 1 ] && grep -q Broken error || exit 4
                holdfast jobs --retry leap --wait --format json | grep -q '"outcome":"succeeded"' || exit 5
                holdfast jobs --resume leap && holdfast jobs --format json | grep -q '"paused":null' || exit 6
                [ "$(grep -v change.begin audit.log | grep -c '"action":"job\.')" = 3 ] || exit 7
                holdfast jobs --run leap --for '2024-02-29 04:00+01' 2>error; [ $? = 1 ] && grep -q 'cannot know.*--force' error || exit 8
                holdfast jobs --run leap --for 2024-02-30T03:00:00Z; [ $? = 64 ] || exit 9
                holdfast jobs --run leap --for 2024-02-29T03:00:00Z --force --wait; [ $? = 1 ] || exit 10
                holdfast jobs | grep -q 'open for 2024-02-29T03:00:00Z: failed, Broken' || exit 11
                holdfast jobs --dismiss leap --for '2024-02-29 03:00' | grep -q 2024-02-29T03:00:00Z && holdfast jobs --format json | grep -q '"open_times":..,' || exit 12
                holdfast jobs --cancel leap; [ $? = 1 ] || exit 13
                grep '"action":"job.dismiss"' audit.log | grep -q 2024-02-29T03:00:00Z || exit 14
                """#
            )
            #expect(end == .exited(0), "\(directory.text("said"))")
        }
        #expect(
            times.values.count == 3 && times.values[0] == times.values[1] && times.values[2].hasPrefix("2024-02-29 03")
        )
    }

    @Test func `why names the command that ends a run, and one command runs all open times`() async throws {
        let directory = try TestDirectory()
        let files = try TemporaryDirectory.make(prefix: "holdfast-jobs-")
        defer { TemporaryDirectory.remove(files) }
        let years = Collector<String>()
        try await withHoldfast(url: "sqlite:\(files)/locks.db") { holdfast in
            try holdfast.schedule("leap", every: .cron("0 3 29 2 *")) { run in
                years.append(String("\(run.time)".prefix(4)))
                if years.values.count == 1 { throw Broken() }
                if years.values.count == 2 { try? await Task.sleep(for: .seconds(900)) }
            }
            try await eventually { try await !holdfast.locks.jobs().isEmpty }
            let end = try await directory.script(
                #"""
                export HOLDFAST_STORE=sqlite:\#(files)/locks.db
                holdfast jobs --run leap --for 2024-02-29T03:00:00Z --force --wait; [ $? = 1 ] || exit 1
                holdfast jobs --run leap --for 2020-02-29T03:00:00Z --force || exit 2
                holdfast why leap | grep -q "holdfast jobs --cancel 'leap'" || exit 3
                holdfast jobs --cancel leap | grep -q 'its time is open' || exit 4
                holdfast doctor --health > health; head -n 1 health | grep -q "The job 'leap'" || exit 5
                holdfast jobs --catch-up leap && holdfast jobs --catch-up leap || exit 6
                """#
            )
            #expect(end == .exited(0), "\(directory.text("said"))")
        }
        #expect(years.values == ["2024", "2020", "2020", "2024"])
    }
}
