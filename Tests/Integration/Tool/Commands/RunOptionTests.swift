// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastConsole
import Testing

/// `--at-most`, the options of flock, and the line about a long wait.
@Suite(.timeLimit(.minutes(15)))
struct RunOptionTests {
    private let directory: TestDirectory

    init() throws { self.directory = try TestDirectory() }

    @Test(arguments: ["a", "a b --at-least 1s", "a -- holdfast run a"])
    func `a command that ignores TERM is killed at its limit, before the lock passes on`(locks: String) async throws {
        let end = try await self.directory.script(
            #"""
            echo 'trap "touch term" TERM; echo $$ > pid.new; mv pid.new pid; while :; do sleep 0.05; done' > job.sh
            holdfast run \#(locks) --at-most 2s -- sh job.sh & job=$!
            await test -e pid
            holdfast run -q a -- sh -c '! kill -0 $(cat pid)' || exit 1
            wait $job; [ $? = 124 ] && [ $(grep -c 'limit of --at-most' said) = 1 ] || exit 2
            """#
        )
        #expect(end == .exited(0), "\(self.directory.text("said"))")
    }

    @Test
    func `a command within its limit keeps the lock for --at-least, and why says so`() async throws {
        let end = try await self.directory.script(
            #"""
            holdfast run a --at-least 10m --at-most 1h -- true || exit 1
            holdfast why a > why; holdfast revoke a >> why 2>&1; grep -q 'at-least keeps.*ends by itself in' why && ! grep -q force why || exit 2
            holdfast run b --at-least 2s --at-most 1s -- true; [ $? = 78 ] || exit 3
            holdfast run c -- holdfast run c --at-least 10m -- true 2>&1 | grep -q 'cannot keep' || exit 9
            holdfast run b --at-most 0 -- true; [ $? = 78 ] || exit 4
            """#
        )
        #expect(end == .exited(0), "\(self.directory.text("said"))")
    }

    @Test
    func `a skip with --quiet prints nothing`() async throws {
        let end = try await self.directory.script(
            #"""
            holdfast run -n --at-least 10m a -- true || exit 1
            [ -z "$(holdfast run -q -n -E 0 a -- echo ran 2>&1)" ] || exit 2
            holdfast run -q -n a -- true; [ $? = 75 ] || exit 3
            """#
        )
        #expect(end == .exited(0), "\(self.directory.text("said"))")
    }

    @Test
    func `the options of flock work as they do there`() async throws {
        let end = try await self.directory.script(
            #"""
            [ "$(holdfast run -xn a -c 'echo $HOLDFAST_RESOURCE | tr a b')" = b ] || exit 1
            holdfast acquire -s a --lease 10m > /dev/null || exit 2
            holdfast run -sw 10 a -c 'exit 7'; [ $? = 7 ] || exit 3
            for options in -n '-w .05' -w0 -xw0.05 '-e --nb' '-x --timeout 50ms'; do
                holdfast run $options -E1 a -c 'touch ran'; [ $? = 1 ] || exit 4
            done
            for wrong in 'b grep -c touch' 'b -c touch ran' 'b -c true -- touch ran' '-sx b -c true' '-w -1 b -c true'; do
                holdfast run $wrong; [ $? = 64 ] || exit 5
            done
            [ ! -e ran ]
            """#
        )
        #expect(end == .exited(0), "\(self.directory.text("said"))")
    }

    @Test
    func `a long wait prints one line into a log, unless it is quiet`() async throws {
        let end = try await self.directory.script(
            #"""
            holdfast acquire a --lease 10m --label backup --grant grant || exit 1
            holdfast run -q a -- true 2> quiet & pids=$!
            await sh -c 'holdfast show a | grep -q NEXT'
            holdfast run a b -- true 2> run & pids="$pids $!"
            holdfast elect a -- true 2> elect & pids="$pids $!"
            holdfast acquire a 2> acquire & pids="$pids $!"
            for log in run elect acquire; do await grep -q 'waiting for' $log; done
            kill $pids; wait
            [ ! -s quiet ] && [ $(cat run acquire | wc -l) = 2 ]
            """#
        )
        #expect(end == .exited(0), "\(self.directory.text("said"))")
    }
}
