// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastCommands
import HoldfastConsole
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import Testing

/// Processes that wait for each other, on SQLite and on Redis.
@Suite(.timeLimit(.minutes(15)))
struct DeadlockCommandTests {
    private let directory: TestDirectory

    init() throws { self.directory = try TestDirectory() }

    @Test(arguments: TestStore.allCases)
    func `one of two jobs that wait for each other exits with 77, and prints the cycle in one line`(kind: TestStore)
        async throws
    {
        let end = try await self.directory.shell(
            """
            job() { "$HOLDFAST" run $1 --quiet -- sh -c "echo > $D/$1; while [ ! -e $D/$2 ]; do sleep 0.01; done
                exec \\"\\$HOLDFAST\\" run $2 --quiet --wait 4m -- true" 2> $D/said$3; }
            job a b 1 & one=$!; job b a 2 & two=$!
            wait $one; first=$?; wait $two; second=$?
            cat $D/said1 $D/said2 > $D/said
            [ $(( first + second )) = 77 ] || { echo "exit codes $first and $second" >> $D/said; exit 1; }
            [ $(wc -l < $D/said) = 1 ] && grep -q 'waits for a held by .* waits for b held by\\|waits for b held by .* waits for a held by' $D/said
            """,
            store: try await kind.url(in: self.directory)
        )
        #expect(end == .exited(0), "\(self.directory.text("said"))")
    }

    @Test(arguments: TestStore.allCases)
    func `acquire inside run is part of a cycle, and cannot wait for the outer lock`(kind: TestStore) async throws {
        let end = try await self.directory.shell(
            """
            job() { "$HOLDFAST" run $1 -- sh -c "echo > $D/$1; while [ ! -e $D/$2 ]; do sleep 0.01; done
                exec \\"\\$HOLDFAST\\" acquire $2 --wait 4m" > /dev/null 2>> $D/said; }
            job a b & one=$!; job b a & two=$!
            wait $one; first=$?; wait $two; [ $(( first + $? )) = 77 ] || exit 1
            "$HOLDFAST" run c -- "$HOLDFAST" acquire c --wait 0 2> /dev/null; [ $? = 77 ] || exit 2
            "$HOLDFAST" run -s d -- "$HOLDFAST" acquire -s d --grant $D/grant || exit 3
            "$HOLDFAST" release --grant $D/grant || exit 4
            """,
            store: try await kind.url(in: self.directory)
        )
        #expect(end == .exited(0), "\(self.directory.text("said"))")
    }

    @Test(arguments: TestStore.allCases)
    func `a deadlock that is only reported is visible in graph`(kind: TestStore) async throws {
        let end = try await self.directory.shell(
            """
            job() { exec "$HOLDFAST" run $1 -- sh -c "echo > $D/$1; while [ ! -e $D/$2 ]; do sleep 0.01; done
                exec \\"\\$HOLDFAST\\" run $2 --deadlocks report -- true" 2> $D/said$3; }
            job a b 1 & one=$!; job b a 2 & two=$!
            until cat $D/said1 $D/said2 2> /dev/null | grep -q 'deadlock, still waiting'; do sleep 0.05; done
            "$HOLDFAST" graph --format mermaid > $D/graph; [ $? = 77 ] || exit 1
            grep -q '^graph LR' $D/graph && grep -q linkStyle $D/graph || exit 2
            "$HOLDFAST" why a > $D/why; grep -q 'wait for each other' $D/why || exit 3
            kill $one $two; wait $one; wait $two; exit 0
            """,
            store: try await kind.url(in: self.directory)
        )
        #expect(end == .exited(0), "\(self.directory.text("graph"))")
    }

    @Test(arguments: TestStore.allCases)
    func `five philosophers all eat`(kind: TestStore) async throws {
        let end = try await self.directory.shell(
            """
            eat() {
                until "$HOLDFAST" run fork$1 -- sh -c "sleep 0.1; exec \\"\\$HOLDFAST\\" run fork$2 -- sleep 0.05" 2>/dev/null; do
                    [ $? = 77 ] || return 1
                    sleep 0.0$1
                done
            }
            pids=; for i in 0 1 2 3 4; do eat $i $(( (i + 1) % 5 )) & pids="$pids $!"; done
            for pid in $pids; do wait $pid || exit 1; done
            """,
            store: try await kind.url(in: self.directory)
        )
        #expect(end == .exited(0))
    }

    @Test(arguments: TestStore.allCases)
    func `a nested run enters the lock of the outer one, and cannot get it in a stronger mode`(kind: TestStore)
        async throws
    {
        let end = try await self.directory.shell(
            """
            outer=$("$HOLDFAST" run a -- sh -c 'echo $HOLDFAST_FENCING_TOKEN; "$HOLDFAST" run a --wait 0 -- sh -c "echo \\$HOLDFAST_FENCING_TOKEN"') || exit 1
            set -- $outer; [ "$1" = "$2" ] || exit 2
            "$HOLDFAST" run --shared a -- "$HOLDFAST" run a --wait 0 -- true 2> /dev/null; [ $? = 77 ] || exit 3
            """,
            store: try await kind.url(in: self.directory)
        )
        #expect(end == .exited(0))
    }

    @Test(arguments: TestStore.allCases)
    func `elect has one leader at a time, and the next one takes over`(kind: TestStore) async throws {
        let end = try await self.directory.shell(
            """
            for i in 1 2 3; do
                "$HOLDFAST" elect boss -- sh -c "mkdir $D/leads || exit 9; echo $i >> $D/led; sleep 0.1; rmdir $D/leads" & pids="$pids $!"
            done
            for pid in $pids; do wait $pid || exit 1; done
            [ $(sort -u $D/led | wc -l) = 3 ]
            """,
            store: try await kind.url(in: self.directory)
        )
        #expect(end == .exited(0))
    }

    @Test(arguments: TestStore.allCases)
    func `permits and shared modes have several holders, and an update lock excludes another`(kind: TestStore)
        async throws
    {
        let end = try await self.directory.shell(
            """
            "$HOLDFAST" run --mode permit:2 s -- "$HOLDFAST" run --mode permit:2 --wait 0 s -- true || exit 1
            "$HOLDFAST" run --mode permit:1 s -- sh -c 'unset HOLDFAST_OWNER; "$HOLDFAST" run --mode permit:1 --wait 0 s -- true' 2> /dev/null
            [ $? = 75 ] || exit 2
            "$HOLDFAST" run --mode update r -- sh -c 'unset HOLDFAST_OWNER; "$HOLDFAST" run --shared --wait 0 r -- true' || exit 3
            "$HOLDFAST" run --mode update r -- sh -c 'unset HOLDFAST_OWNER; "$HOLDFAST" run --mode update --wait 0 r -- true' 2> /dev/null
            [ $? = 75 ] || exit 4
            """,
            store: try await kind.url(in: self.directory)
        )
        #expect(end == .exited(0))
    }
}
