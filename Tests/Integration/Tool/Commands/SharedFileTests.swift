// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastCommands
import HoldfastConsole
import HoldfastSystem
import HoldfastTestSupport
import Testing

/// A lock file that several users share.
@Suite(.timeLimit(.minutes(15)))
struct SharedFileTests {
    @Test
    func `a job that is started by hand and by cron uses one default file`() async throws {
        let directory = try TestDirectory()
        let end = try await directory.shell(
            """
            mkfifo $D/go
            XDG_STATE_HOME=$D/state "$HOLDFAST" run x -- sh -c 'echo > $D/held; read line < $D/go' & 
            while [ ! -e $D/held ]; do sleep 0.01; done
            "$HOLDFAST" run --wait 0 x -- true 2> $D/refused
            status=$?
            echo > $D/go
            wait $! && exit $status
            """,
            store: "sqlite:"
        )
        #expect(end == .exited(ExitStatus.notAcquired), "\(directory.text("refused"))")
    }

    @Test(.enabled(if: geteuid() == 0, "only root can act for several users"))
    func `the users of a group, and root, can share a lock file`() async throws {
        let directory = try TestDirectory()
        let end = try await directory.shell(
            """
            chmod 711 $D
            mkdir $D/shared && chown 61001:62000 $D/shared && chmod 2770 $D/shared
            export HOLDFAST_STORE=sqlite:$D/shared/locks.db
            as() { user=$1; shift; setpriv --reuid=$user --regid=62000 --clear-groups "$HOLDFAST" "$@"; }
            as 61001 run x -- true || exit 1
            as 61002 run x -- true 2> $D/alone && exit 2
            chmod 660 $D/shared/locks.db
            as 61001 run x -- sh -c 'echo > $D/shared/held; exec sleep 600' & holder=$!
            while [ ! -e $D/shared/held ]; do sleep 0.01; done
            as 61002 run --wait 0 x -- true 2> $D/refused; [ $? = 75 ] || exit 3
            "$HOLDFAST" run --wait 0 x -- true 2>> $D/refused; [ $? = 75 ] || exit 4
            as 61002 revoke x > $D/asked || exit 5
            wait $holder
            as 61002 run x -- true && as 61001 run x -- true && "$HOLDFAST" run x -- true
            """
        )
        #expect(end == .exited(0), "\(directory.text("refused"))")
        #expect(directory.text("alone").contains("chmod -R g+rwX"))
        #expect(directory.text("asked").hasPrefix("asked"))
    }
}
