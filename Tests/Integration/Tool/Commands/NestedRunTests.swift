// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastConsole
import Testing

/// A nested command that has left the session of the outer `holdfast run` whose lock it entered.
@Suite(.timeLimit(.minutes(15)))
struct NestedRunTests {
    private let directory: TestDirectory

    init() throws { self.directory = try TestDirectory() }

    @Test(arguments: [("a", "a"), ("a", "b a"), ("a -- holdfast run b", "a")])
    func `it has ended before the lock passes on`(outer: String, inner: String) async throws {
        let end = try await self.directory.script(
            #"""
            echo 'trap "" TERM; echo $$ > step.new; mv step.new step; exec sleep 200' > step.sh
            echo 'holdfast "$@" -- sh step.sh; echo $? > status' > inner.sh
            echo '(setsid sh inner.sh "$@" &); until [ -e go ]; do sleep 0.05; done' > outer.sh

            holdfast run \#(outer) -- sh outer.sh run \#(inner) &
            await test -e step; touch go
            holdfast run a -- sh -c '! kill -0 $(cat step)' || exit 1
            await test -s status; [ $(cat status) = 76 ] || exit 2
            """#
        )
        #expect(end == .exited(0), "\(self.directory.text("said"))")
    }

    @Test(arguments: ["kill -KILL $outer", "kill -STOP $outer", "holdfast revoke a --force"])
    func `it ends when the outer command is killed, stopped or loses its lock`(fault: String) async throws {
        let end = try await self.directory.script(
            #"""
            echo 'trap "" TERM; echo $$ > step.new; mv step.new step; exec sleep 200' > step.sh
            echo 'holdfast "$@" -- sh step.sh; echo $? > status' > inner.sh
            echo '(setsid sh inner.sh "$@" &); until [ -e go ]; do sleep 0.05; done' > outer.sh

            holdfast run a --lease 4s -- sh outer.sh run a & outer=$!
            await test -e step
            \#(fault)
            await test -s status; kill -KILL $outer
            [ $(cat status) = 76 ] && ! kill -0 $(cat step)
            """#
        )
        #expect(end == .exited(0), "\(self.directory.text("said"))")
    }

    @Test
    func `the lock of an outer command that has ended is not entered, and waiting for it is no deadlock`() async throws
    {
        let end = try await self.directory.script(
            #"""
            holdfast run a --at-least 10m -- sh -c 'export -p | grep -e _OWNER= -e _HOLDING= > variables' || exit 1
            . ./variables
            holdfast run -w 0.5 a -- true; [ $? = 75 ] || exit 2
            holdfast acquire -w 0.5 a; [ $? = 75 ] || exit 3
            """#
        )
        #expect(end == .exited(0), "\(self.directory.text("said"))")
    }

    @Test(arguments: TestStore.allCases)
    func `a nested elect waits for the lock after the outer command, and leads again`(kind: TestStore) async throws {
        let end = try await self.directory.script(
            #"""
            echo 'echo $HOLDFAST_FENCING_TOKEN >> terms; [ -e go ] || { touch go; sleep 200; }' > step.sh
            echo 'holdfast elect a -- sh step.sh; echo $? > status' > inner.sh
            holdfast run a --at-least 3s -- sh -c '(setsid sh inner.sh &); until [ -e go ]; do sleep 0.05; done' || exit 1
            await test -s status; [ $(cat status) = 0 ] && [ $(sort -u terms | wc -l) = 2 ]
            """#,
            store: try await kind.url(in: self.directory)
        )
        #expect(end == .exited(0), "\(self.directory.text("said"))")
    }
}
