// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastConsole
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import Testing

/// `holdfast run` in terminals, scripts and services, where it must behave like `flock`.
@Suite(.fault, .timeLimit(.minutes(5)))
struct JobControlTests {
    private let directory: TestDirectory

    init() throws { self.directory = try TestDirectory() }

    private func text(_ name: String) -> String { self.directory.text(name) }

    /// A command that reports its start, and ends when the file `go` exists.
    private static let untilGo = #"sh -c 'echo step $((0+1)); while [ ! -e $D/go ]; do sleep 0.01; done'"#

    @Test
    func `a pager that displays the output of the command can read keys from the terminal`() async throws {
        let terminal = try await TestTerminal(in: self.directory)
        let pager = #"{ read line; echo asks $((1+1)); read key < /dev/tty; echo "got $key"; touch $D/go; }"#
        try terminal.type("\"$HOLDFAST\" run x -- \(Self.untilGo) | \(pager)\n")
        try await terminal.wait(for: "asks 2")
        try terminal.type("key\n")
        try await terminal.wait(for: "got key")
    }

    @Test
    func `a command whose stdin is a file can prompt on the terminal`() async throws {
        try self.directory.write("data\n", to: "dump")
        let terminal = try await TestTerminal(in: self.directory)
        let command = #"sh -c 'echo asks $((1+1)); read word < /dev/tty; echo "got $word and $(cat)"'"#
        try terminal.type("\"$HOLDFAST\" run x -- \(command) < $D/dump\n")
        try await terminal.wait(for: "asks 2")
        try terminal.type("secret\n")
        try await terminal.wait(for: "got secret and data")
    }

    @Test
    func `Ctrl-C ends the command and the script that runs it`() async throws {
        try self.directory.write("\"$HOLDFAST\" run x -- \(Self.untilGo)\necho step $((1+1))\n", to: "script")
        let terminal = try await TestTerminal(in: self.directory)
        try terminal.type("bash $D/script\n")
        try await terminal.wait(for: "step 1")
        try terminal.type("\u{3}")
        try await terminal.waitForPrompt()
        try terminal.type("echo \"ended $?\"\n")
        try await terminal.wait(for: "ended 130")
        #expect(!terminal.text.contains("step 2"))
    }

    @Test
    func `Ctrl-C during the wait for the lock also ends the script`() async throws {
        let holder = try HoldfastProcess(["run", "x", "--"] + self.directory.sleeper("holder"), in: self.directory)
        _ = try await self.directory.pid(in: "holder")
        try self.directory.write("\"$HOLDFAST\" run x -- true\necho step $((1+1))\n", to: "script")
        let terminal = try await TestTerminal(in: self.directory)
        try terminal.type("bash $D/script\n")
        try await TestStore.untilWaiting(for: "x", in: "sqlite:\(self.directory.path)/locks.db")
        try terminal.type("\u{3}")
        try await terminal.waitForPrompt()
        try terminal.type("echo \"ended $?\"\n")
        try await terminal.wait(for: "ended 130")
        #expect(!terminal.text.contains("step 2"))
        try await holder.signal(SIGTERM)
        #expect(await holder.end().status == 143)
    }

    @Test(arguments: ["bash $D/script", "\"$HOLDFAST\" run x -- \(Self.untilGo) | tee $D/log"])
    func `Ctrl-Z stops the whole job, and fg continues it`(line: String) async throws {
        try self.directory.write("\"$HOLDFAST\" run x -- \(Self.untilGo)\n", to: "script")
        let terminal = try await TestTerminal(in: self.directory)
        try terminal.type("\(line)\n")
        try await terminal.wait(for: "step 1")
        try terminal.type("\u{1A}")
        try await terminal.wait(for: "Stopped")
        // The shell can first report that the job is stopped.
        try await eventually { terminal.text.contains("'x' is lost and the command is killed") }
        try terminal.type("touch $D/go; fg && echo ended $((1+1))\n")
        try await terminal.wait(for: "ended 2")
    }

    @Test
    func `a shell that runs under the lock can be suspended`() async throws {
        let terminal = try await TestTerminal(in: self.directory)
        try terminal.type("\"$HOLDFAST\" run x -- bash --norc --noprofile --noediting -i\necho inner $((1+1))\n")
        try await terminal.wait(for: "inner 2")
        try terminal.type("suspend\n")
        try await terminal.wait(for: "Stopped")
        try terminal.type("fg\nexit 3\necho \"ended $?\"\n")
        try await terminal.wait(for: "ended 3")
    }

    @Test
    func `Ctrl-C reaches a command that changed its process group, as timeout does`() async throws {
        let terminal = try await TestTerminal(in: self.directory)
        try terminal.type("\"$HOLDFAST\" run x -- timeout 600 \(Self.untilGo)\n")
        try await terminal.wait(for: "step 1")
        try terminal.type("\u{3}")
        try await terminal.waitForPrompt()
        try terminal.type("echo \"ended $?\"\n")
        try await terminal.wait(for: "ended 130")
    }

    /// A command that counts TERM signals until it receives USR1.
    private static let counter =
        #"sh -c 'trap "n=\$((n+1))" TERM; trap last=1 USR1; echo $$ > $D/pid; "#
        + #"while [ ! "$last" ]; do sleep 0.01; done; echo $n > $D/terms'"#

    @Test
    func `SIGTERM to a whole job reaches its command once`() async throws {
        let terminal = try await TestTerminal(in: self.directory)
        try terminal.type("\"$HOLDFAST\" run x -- \(Self.counter) &\n")
        _ = try await self.directory.pid(in: "pid")
        // The shell signals the process group of the job, and then holdfast alone.
        try terminal.type("kill %1; kill -USR1 $!; wait; echo ended $((1+1))\n")
        try await terminal.wait(for: "ended 2")
        #expect(self.text("terms") == "1")
    }

    @Test
    func `SIGTERM to every process of a service reaches its command once`() async throws {
        let end = try await self.directory.shell(
            """
            "$HOLDFAST" run x -- \(Self.counter) & holdfast=$!
            while [ ! -s $D/pid ]; do sleep 0.01; done
            command=$(cat $D/pid); guard=$(sed 's/.*) [A-Z] //; s/ .*//' /proc/$command/stat)
            kill $holdfast $guard $command; kill -USR1 $holdfast
            wait $holdfast
            """
        )
        #expect(end == .exited(0))
        #expect(self.text("terms") == "1")
    }

    @Test
    func `a stopped command can be terminated`() async throws {
        let end = try await self.directory.shell(
            """
            "$HOLDFAST" run x -- sh -c 'echo $$ > $D/pid; kill -STOP $$; exec sleep 600' &
            while [ ! -s $D/pid ] || ! grep -q '^State:.T' /proc/$(cat $D/pid)/status; do sleep 0.01; done
            kill $!; wait $!
            """
        )
        #expect(end == .exited(143))
    }

    @Test(arguments: [SIGTERM, SIGINT, SIGKILL, SIGSEGV])
    func `holdfast ends with the signal that ended its command`(signal: Int32) async throws {
        let end = try await self.directory.shell("ulimit -c 0; exec \"$HOLDFAST\" run x -- sh -c 'kill -\(signal) $$'")
        #expect(end == .signalled(signal))
    }

    @Test
    func `the command inherits exactly the file descriptors that holdfast was started with`() async throws {
        let server = try await SharedServers.zooKeeper.value
        for store in [nil, "\(server.url)/\(SharedServers.uniqueName())"] {
            let end = try await self.directory.shell(
                """
                look='for fd in /proc/$$/fd/*; do [ -L $fd ] && echo ${fd##*/}; done; :'
                exec 7< /dev/null
                sh -c "$look" > $D/before
                "$HOLDFAST" run x -- sh -c "$look" > $D/under
                """,
                store: store
            )
            #expect(end == .exited(0))
            #expect(self.text("before").contains("7") && self.text("under") == self.text("before"))
        }
    }

    @Test
    func `a daemon can still leave the process group after its parent has ended`() async throws {
        let end = try await self.directory.shell(
            """
            "$HOLDFAST" run x -- sh -c '
              parent=$$
              (while kill -0 $parent 2> /dev/null; do :; done
               exec setsid sh -c "echo \\$\\$ > $D/daemon; exec sleep 600") &'
            [ $? = 0 ] && kill $(cat $D/daemon)
            """
        )
        #expect(end == .exited(0))
    }

    @Test
    func `a forced release also kills processes of the command in other process groups`() async throws {
        // `timeout` creates a process group for itself and its command.
        let script =
            "timeout 600 sh -c 'trap : TERM; echo $$ > \(self.directory.path)/pid; while :; do sleep 1; done'; :"
        let holder = try HoldfastProcess(["run", "x", "--", "sh", "-c", script], in: self.directory)
        let inner = try await self.directory.pid(in: "pid")
        #expect(try await HoldfastProcess.run(["revoke", "--force", "x"], in: self.directory).status == 0)
        #expect(await holder.end().status == 76)
        #expect(!isAlive(inner))
    }

    /// Runs a program as a user who can change to another user, but cannot signal its processes, like `sudo`.
    private static let asUser = "setpriv --reuid=65534 --clear-groups --inh-caps=+setuid --ambient-caps=+setuid"

    private static var canChangeUsers: Bool {
        get async {
            guard geteuid() == 0, let directory = try? TestDirectory(), chmod(directory.path, 0o777) == 0 else {
                return false
            }
            return (try? await directory.shell("\(Self.asUser) \"$HOLDFAST\" run x -- setpriv --reuid=1 true"))
                == .exited(0)
        }
    }

    @Test(.enabled("it takes root, and a program that others can read") { await Self.canChangeUsers })
    func `a command that runs as another user survives the loss of the lock, and holdfast reports it`() async throws {
        chmod(self.directory.path, 0o777)
        let end = try await self.directory.shell(
            """
            \(Self.asUser) "$HOLDFAST" run x -- setpriv --reuid=1 sh -c 'echo $$ > $D/pid; exec sleep 600' 2> $D/said & holder=$!
            while [ ! -s $D/pid ]; do sleep 0.01; done
            \(Self.asUser) "$HOLDFAST" revoke x --force > /dev/null
            while ! grep -q "process $(cat $D/pid) of the command runs as another user" $D/said; do sleep 0.01; done
            kill -0 $(cat $D/pid) || exit 1
            kill $(cat $D/pid); wait $holder
            """
        )
        #expect(end == .exited(76), "\(self.text("said"))")
    }

    @Test
    func `the exit code for an unavailable lock is configurable`() async throws {
        let holder = try HoldfastProcess(["run", "x", "--"] + self.directory.sleeper("holder"), in: self.directory)
        _ = try await self.directory.pid(in: "holder")
        for option in ["-E", "--conflict-exit-code"] {
            let taken = try await HoldfastProcess.run(
                ["run", option, "0", "--wait", "0", "x", "--", "false"],
                in: self.directory
            )
            #expect(taken.status == 0 && taken.errors.contains("was not acquired"))
            let own = try await HoldfastProcess.run(
                ["run", option, "9", "y", "--", "sh", "-c", "exit 75"],
                in: self.directory
            )
            #expect(own.status == 75)
        }
        #expect(
            try await HoldfastProcess.run(["run", "-E", "256", "x", "--", "true"], in: self.directory).status == 64
        )
        try await holder.signal(SIGTERM)
        #expect(await holder.end().status == 143)
    }
}
