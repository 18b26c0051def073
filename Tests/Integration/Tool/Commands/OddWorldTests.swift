// SPDX-License-Identifier: Apache-2.0

import CHoldfastProcess
import CommandTestSupport
import HoldfastCommands
import HoldfastConsole
import HoldfastSystem
import HoldfastTestSupport
import Testing

/// Unusual environments: stopped terminals, closed pipes, arguments that are not UTF-8, and missing files.
@Suite(.timeLimit(.minutes(15)))
struct OddWorldTests {
    let directory: TestDirectory

    init() throws { self.directory = try TestDirectory() }

    private func text(_ name: String) -> String { self.directory.text(name) }

    @Test
    func `the renewal of another lock does not give a command that was asked to end more time`() async throws {
        let script = "trap '' TERM; echo ready > $D/ready; while :; do sleep 1; done"
        let child = try GuardedChild(
            ["/bin/sh", "-c", script].map { CText($0) },
            environment: ["PATH=/usr/bin:/bin", "D=\(self.directory.path)"].map { CText($0) },
            deadline: BootTime.now + 240_000_000_000
        )
        // Before that, TERM would end the process.
        try await eventually { self.text("ready") == "ready" }
        child.stop(killAt: BootTime.now + 300_000_000)
        child.setDeadline(BootTime.now + 240_000_000_000)
        #expect(await child.end() == .signalled(SIGKILL))
        #expect(child.wasKilledAtDeadline)
    }

    @Test
    func `a revocation reaches the command even if nobody reads the messages`() async throws {
        let end = try await self.directory.shell(
            """
            mkfifo $D/full && sleep 600 <> $D/full & reader=$!
            while [ ! -p $D/full ]; do sleep 0.01; done
            exec 9<>$D/full
            head -c 65536 /dev/zero >&9
            "$HOLDFAST" run x -- sh -c 'exec 2>/dev/null; trap "echo told > $D/told; exit 7" TERM; echo > $D/runs; while :; do sleep 0.01; done' 2>&9 &
            while [ ! -e $D/runs ]; do sleep 0.01; done
            "$HOLDFAST" revoke x > /dev/null
            wait $!; status=$?
            kill $reader
            exit $status
            """
        )
        #expect(end == .exited(7))
        #expect(self.text("told") == "told")
    }

    @Test
    func `a closed stderr does not end the command`() async throws {
        let end = try await self.directory.shell(
            """
            ("$HOLDFAST" run x -- sh -c 'exec 2>/dev/null; trap "echo told > $D/told; exit 7" TERM; echo > $D/runs; while :; do sleep 0.01; done'
             echo $? > $D/status) 2>&1 | true &
            while [ ! -e $D/runs ]; do sleep 0.01; done
            "$HOLDFAST" revoke x > /dev/null
            while [ ! -s $D/status ]; do sleep 0.01; done
            """
        )
        #expect(end == .exited(0))
        #expect(self.text("status") == "7")
        #expect(self.text("told") == "told")
    }

    @Test
    func `with closed standard descriptors, messages are not read as signals`() async throws {
        let end = try await self.directory.shell(
            """
            "$HOLDFAST" run x -- sh -c 'exec 2>/dev/null; trap "exit 7" TERM; echo > $D/runs; while :; do sleep 0.01; done' <&- >&- 2>&- &
            while [ ! -e $D/runs ]; do sleep 0.01; done
            "$HOLDFAST" revoke x > /dev/null
            wait $!
            """
        )
        #expect(end == .exited(7))
    }

    @Test
    func `the command gets its arguments and its environment byte for byte`() async throws {
        let end = try await self.directory.shell(
            """
            BAD=$(printf 'a\\377b'); export BAD
            "$HOLDFAST" run x -- sh -c 'printf %s "$1" > $D/argument; printf %s "$BAD" > $D/variable' sh "$BAD"
            printf %s "$BAD" | cmp - $D/argument && printf %s "$BAD" | cmp - $D/variable
            """
        )
        #expect(end == .exited(0))
        #expect(
            try await self.directory.shell("\"$HOLDFAST\" run $(printf 'x\\377') -- true 2>/dev/null") == .exited(64)
        )
    }

    @Test
    func `a process of the group whose parent has left it is ended before the lock is released`() async throws {
        let end = try await self.directory.shell(
            """
            "$HOLDFAST" run x -- sh -c '
              (sh -c "echo \\$\\$ > $D/pid; exec sleep 600" & exec setsid sh -c "echo > $D/left; exec sleep 0.3") &
              while [ ! -s $D/pid ] || [ ! -e $D/left ]; do sleep 0.01; done'
            [ -s $D/pid ] && ! kill -0 $(cat $D/pid) 2> /dev/null
            """
        )
        #expect(end == .exited(0))
    }

    @Test
    func `a grant is written to a pipe or device, which is not replaced`() async throws {
        let end = try await self.directory.shell(
            """
            mkfifo $D/pipe; touch $D/target; chmod 600 $D/target; ln -s $D/target $D/link
            cat $D/pipe > $D/read & "$HOLDFAST" acquire x --grant $D/pipe && wait $! && [ -p $D/pipe ] || exit 1
            chmod 600 $D/read; "$HOLDFAST" release --grant $D/read || exit 2
            "$HOLDFAST" acquire x --grant $D/link && [ -L $D/link ] && [ -s $D/target ] || exit 3
            "$HOLDFAST" release --grant $D/link && [ -L $D/link ] || exit 4
            """
        )
        #expect(end == .exited(0))
    }

    @Test
    func `a grant of another store stays in its file`() async throws {
        let end = try await self.directory.shell(
            """
            "$HOLDFAST" acquire x --grant $D/grant || exit 1
            "$HOLDFAST" release --grant $D/grant --store sqlite:$D/other.db 2> $D/said; [ $? = 76 ] || exit 2
            grep -q other.db $D/said || exit 3
            "$HOLDFAST" release --grant $D/grant && [ ! -e $D/grant ] || exit 4
            """
        )
        #expect(end == .exited(0))
    }

    @Test
    func `the message for a wrong command line is one line with advice`() async throws {
        let end = try await self.directory.shell(
            """
            "$HOLDFAST" run x ls -l 2> $D/said; [ $? = 64 ] || exit 1
            [ $(wc -l < $D/said) = 1 ] && grep -q '^holdfast: .*holdfast run x -- ls -l$' $D/said || exit 2
            "$HOLDFAST" frob 2> $D/said; [ $? = 64 ] && [ $(wc -l < $D/said) = 1 ] || exit 3
            "$HOLDFAST" acquire x --store memory: 2> /dev/null; [ $? = 78 ] || exit 4
            """
        )
        #expect(end == .exited(0))
    }
}
