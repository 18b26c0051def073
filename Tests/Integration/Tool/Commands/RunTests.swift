// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import Foundation
import HoldfastCommands
import HoldfastConsole
import HoldfastSystem
import HoldfastTestSupport
import RedisTestSupport
import Testing

/// `holdfast run` in real processes, on a SQLite store.
@Suite(.timeLimit(.minutes(15)))
struct RunTests {
    private let directory: TestDirectory

    init() throws { self.directory = try TestDirectory() }

    private func start(_ arguments: [String]) throws -> HoldfastProcess {
        try HoldfastProcess(arguments, in: self.directory)
    }

    private func run(_ arguments: [String]) async throws -> HoldfastProcess.Result {
        try await HoldfastProcess.run(arguments, in: self.directory)
    }

    @Test(
        arguments: [
            (["sh", "-c", "exit 0"], 0), (["sh", "-c", "exit 7"], 7), (["sh", "-c", "kill -TERM $$"], 143),
            (["sh", "-c", "kill -KILL $$"], 137), (["/no/such/command"], 127), (["/dev/null"], 126),
        ] as [([String], Int32)]
    )
    func `the exit code is the command's own, as a shell would give it`(command: [String], status: Int32) async throws {
        #expect(try await self.run(["run", "x", "--"] + command).status == status)
    }

    @Test
    func `several locks are acquired together, and none if one of them is not free`() async throws {
        for _ in 0..<5 {
            let result = try await self.run([
                "run", "c", "a", "b", "--wait", "0", "--", "sh", "-c", "echo \"$HOLDFAST_FENCING_TOKENS\"",
            ])
            #expect(result.status == 0, "\(result.errors)")
            #expect(result.output.split(separator: "\n").count == 3, "\(result.output)")
        }
        let holder = try self.start(["run", "b", "--"] + self.directory.sleeper("pid"))
        let pid = try await self.directory.pid(in: "pid")
        #expect(try await self.run(["run", "c", "a", "b", "--wait", "0", "--", "true"]).status == 75)
        #expect(try await self.run(["run", "a", "c", "--wait", "0", "--", "true"]).status == 0)
        kill(pid, SIGTERM)
        _ = await holder.end()
        #expect(try await self.run(["run", "c", "a", "b", "--wait", "60s", "--", "true"]).status == 0)
    }

    @Test(
        arguments: [
            (["run", "a{b", "--", "true"], 78), (["run", "--store", "nosuch://canary@h", "x", "--", "true"], 78),
            (["run", "--lease", "1ms", "x", "--", "true"], 78),
            (["run", "--kill-margin", "10s", "x", "--", "true"], 78),
            (["run", "x"], 64),
            (["run", "--lease", "1m30", "x", "--", "true"], 64),
            (["run", "--store", "sqlite:/proc/no/canary.db", "x", "--", "true"], 69),
        ] as [([String], Int32)]
    )
    func `a wrong setting and a missing store have their exit codes and one line`(
        arguments: [String],
        status: Int32
    ) async throws {
        let result = try await self.run(arguments)
        #expect(result.status == status, "\(result.errors)")
        if status != 64 { #expect(result.errors.split(separator: "\n").count == 1) }
        #expect(result.output.isEmpty)
    }

    @Test
    func `a missing server has its exit code, and one line without the password`() async throws {
        for url in [
            "redis://:canary@\(ClosedPort.address)", "zookeeper://u:canary@\(ClosedPort.address)/x?timeout=500ms",
        ] {
            let result = try await self.run(["run", "--store", url, "--wait", "1s", "x", "--", "true"])
            #expect(result.status == 69 && result.output.isEmpty, "\(result.errors)")
            #expect(result.errors.split(separator: "\n").count == 1 && !result.errors.contains("canary"))
        }
    }

    @Test
    func `the command finds the lock in its environment, and not the grant`() async throws {
        let started = Double(BootTime.now) / 1e9
        let result = try await self.run(["run", "the name", "--", "env"])
        #expect(result.output.contains("HOLDFAST_RESOURCE=the name\n"))
        let lines = result.output.split(separator: "\n")
        let token = lines.first { $0.hasPrefix("HOLDFAST_FENCING_TOKEN=") }
        #expect(UInt64(token?.dropFirst("HOLDFAST_FENCING_TOKEN=".count) ?? "") ?? 0 > 0)
        let end = lines.first { $0.hasPrefix("HOLDFAST_VALID_UNTIL=") }
        let seconds = Double(end?.dropFirst("HOLDFAST_VALID_UNTIL=".count) ?? "") ?? 0
        let uptime = Double(TestDirectory.proc("/proc/uptime").prefix { $0 != " " }) ?? 0
        #expect(seconds > started && seconds <= uptime + 30)
        #expect(lines.contains { $0.hasPrefix("HOLDFAST_OWNER=") })
        #expect(!result.output.contains("HOLDFAST_GRANT"))
    }

    @Test
    func `the message for a held lock names the holder and the time, with code 75`() async throws {
        let holder = try self.start(["run", "--label", "nightly job", "x", "--"] + self.directory.sleeper("holder"))
        _ = try await self.directory.pid(in: "holder")
        for wait in ["0", "2s"] {
            let result = try await self.run(["run", "--wait", wait, "x", "--", "true"])
            #expect(result.status == 75)
            #expect(result.errors.contains("holdfast[\(try await holder.pid)]@"))
            #expect(result.errors.contains("(nightly job) for "))
        }
        let shown = try await self.run(["show", "x"])
        #expect(shown.output.contains("nightly job"))
        #expect(try await self.run(["ls", "--format", "json"]).output.hasPrefix(#"[{"resource":"x","holders":[{"#))
    }

    @Test
    func `shared holders exclude an exclusive one`() async throws {
        let reader = try self.start(["run", "--shared", "x", "--"] + self.directory.sleeper("reader"))
        _ = try await self.directory.pid(in: "reader")
        let second = try await self.run(["run", "--shared", "--wait", "0", "x", "--", "true"])
        // A store without shared locks reports this before it changes anything.
        #expect(second.status == 0, "\(second.errors)")
        #expect(try await self.run(["run", "--wait", "0", "x", "--", "true"]).status == 75)
        try await reader.signal(SIGTERM)
        #expect(await reader.end().status == 143)
    }

    @Test
    func `a command that ignores TERM is killed when the lock is taken away`() async throws {
        let script = "trap '' TERM; echo $$ > \(self.directory.path)/holder; while :; do sleep 1; done"
        let holder = try self.start(["run", "x", "--", "sh", "-c", script])
        let child = try await self.directory.pid(in: "holder")
        #expect(try await self.run(["revoke", "--force", "x"]).status == 0)
        let result = await holder.end()
        #expect(result.status == 76)
        #expect(result.errors.contains("an operator took it away"))
        #expect(!isAlive(child))
    }

    @Test
    func `revoke without force asks the command to end`() async throws {
        let script =
            "trap 'echo asked; exit 5' TERM; echo $$ > \(self.directory.path)/holder; while :; do sleep 0.05; done"
        let holder = try self.start(["run", "x", "--", "sh", "-c", script])
        _ = try await self.directory.pid(in: "holder")
        #expect(try await self.run(["revoke", "x"]).output.hasPrefix("asked holdfast["))
        let result = await holder.end()
        #expect(result.status == 5)
        #expect(result.output == "asked\n")
    }

    @Test
    func `signals to a command that is ending do not change its exit code`() async throws {
        for _ in 0..<Trials.count(quick: 20, thorough: 100) {
            let child = try GuardedChild(["/bin/sh", "-c", "exit 5"].map { CText($0) }, environment: [])
            // The guard can end before it has read everything.
            let isOver = Flag()
            let senders = (0..<4).map { _ in Thread { while !isOver.isUp { child.signal(SIGCONT) } } }
            for sender in senders { sender.start() }
            #expect(await child.end() == .exited(5))
            isOver.raise()
        }
    }

    @Test(arguments: [SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2])
    func `signals reach the command`(signal: Int32) async throws {
        let name = [SIGINT: "INT", SIGTERM: "TERM", SIGHUP: "HUP", SIGQUIT: "QUIT", SIGUSR1: "USR1", SIGUSR2: "USR2"]
        let script =
            "trap 'echo got; exit 9' \(name[signal] ?? ""); echo $$ > \(self.directory.path)/holder; "
            + "while :; do sleep 0.05; done"
        let holder = try self.start(["run", "x", "--", "sh", "-c", script])
        _ = try await self.directory.pid(in: "holder")
        try await holder.signal(signal)
        let result = await holder.end()
        #expect(result.status == 9)
        #expect(result.output == "got\n")
    }

    @Test(arguments: [SIGINT, SIGTERM])
    func `a signal while waiting removes the request from the queue`(signal: Int32) async throws {
        let holder = try self.start(["run", "x", "--"] + self.directory.sleeper("holder"))
        _ = try await self.directory.pid(in: "holder")
        let waiter = try self.start(["run", "x", "--", "touch", "\(self.directory.path)/ran"])
        try await TestStore.untilWaiting(for: "x", in: "sqlite:\(self.directory.path)/locks.db")
        try await waiter.signal(signal)
        #expect(await waiter.end().status == 128 + signal)
        #expect(try await self.run(["show", "x", "--format", "json"]).output.contains(#""waiters":[]"#))
        try await holder.signal(SIGTERM)
        #expect(await holder.end().status == 143)
        #expect(access("\(self.directory.path)/ran", F_OK) != 0)
    }

    @Test
    func `remaining processes in the group of the command are ended before the lock is released`() async throws {
        let script = "sleep 63 & echo $! > \(self.directory.path)/left; exit 4"
        #expect(try await self.run(["run", "x", "--", "sh", "-c", script]).status == 4)
        #expect(!isAlive(try await self.directory.pid(in: "left")))
    }

    @Test
    func `when the guard is killed, the command is killed and the lock is released`() async throws {
        let holder = try self.start(["run", "x", "--"] + self.directory.sleeper("holder"))
        let child = try await self.directory.pid(in: "holder")
        let stat = TestDirectory.proc("/proc/\(child)/stat")
        let guardPid = try #require(stat.split(separator: ")").last?.split(separator: " ")[1]).description
        #expect(TestDirectory.proc("/proc/\(guardPid)/comm") == "hf-guard\n")
        // `pkill -f "holdfast run x"` must not hit the guard as well.
        #expect(!TestDirectory.proc("/proc/\(guardPid)/cmdline").contains("run"))
        kill(try #require(Int32(guardPid)), SIGKILL)
        #expect(await holder.end().status == 137)
        #expect(!isAlive(child))
        #expect(try await self.run(["run", "--wait", "0", "x", "--", "true"]).status == 0)
    }
}
