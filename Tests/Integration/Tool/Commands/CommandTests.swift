// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastCommands
import HoldfastConsole
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import Testing

/// The commands other than `run`, in real processes.
@Suite(.timeLimit(.minutes(15)))
struct CommandTests {
    private let directory: TestDirectory

    init() throws { self.directory = try TestDirectory() }

    private func run(_ arguments: [String], _ variables: [String: String] = [:]) async throws -> HoldfastProcess.Result
    {
        try await HoldfastProcess.run(arguments, in: self.directory, variables: variables)
    }

    @Test
    func `a script acquires, renews and releases through a file, and the lock outlives the commands`() async throws {
        let file = "\(self.directory.path)/grant"
        func expect(_ status: Int32, _ arguments: [String]) async throws {
            let result = try await self.run(arguments)
            #expect(result.status == status, "\(arguments): \(result)")
        }
        try await expect(0, ["acquire", "job", "--lease", "10m", "--grant", file])
        var status = stat()
        #expect(stat(file, &status) == 0 && status.st_mode & 0o777 == 0o600)
        try await expect(75, ["run", "--wait", "0", "job", "--", "true"])
        try await expect(0, ["renew", "--grant", file])
        try await expect(75, ["run", "--wait", "0", "job", "--", "true"])
        try await expect(0, ["release", "--grant", file])
        #expect(access(file, F_OK) != 0)
        try await expect(0, ["run", "--wait", "0", "job", "--", "true"])
    }

    @Test
    func `a grant can be in the environment, and a lost lock is reported with code 76`() async throws {
        let grant = try await self.run(["acquire", "job", "--lease", "10m"]).output
        #expect(try await self.run(["renew"], ["HOLDFAST_GRANT": grant]).status == 0)
        #expect(try await self.run(["revoke", "--force", "job"]).status == 0)
        #expect(try await self.run(["renew"], ["HOLDFAST_GRANT": grant]).status == 76)
        #expect(try await self.run(["release"], ["HOLDFAST_GRANT": grant]).status == 76)
        #expect(try await self.run(["release"], ["HOLDFAST_GRANT": "{\"id\":\"canary\"}"]).status == 78)
        #expect(try await self.run(["release"]).status == 78)
    }

    @Test(arguments: [
        "", "run", "elect", "acquire", "renew", "release", "ls", "show", "why", "graph", "watch", "revoke", "doctor",
        "monitoring", "monitoring export",
        "bench", "bench codec", "demo", "cache", "cache get", "cache set", "cache rm", "cache invalidate",
        "cache invalidate-table",
        "cache ls", "cache stats", "cache explain", "cache warm",
    ])
    func `examples and lists in the help are not wrapped at 80 columns`(command: String) async throws {
        let help = try await self.run(command.split(separator: " ").map(String.init) + ["--help"], ["COLUMNS": "80"])
        #expect(help.status == 0 && help.output.hasPrefix("OVERVIEW: "))
        let overview = help.output.split(separator: "\n", omittingEmptySubsequences: false)
            .prefix { !$0.hasPrefix("USAGE: ") }
        for (line, next) in zip(overview, overview.dropFirst()) where line.hasPrefix("  ") {
            #expect(next.isEmpty || next.hasPrefix("  "), "\(line)")
        }
    }

    @Test
    func `a question does not make the lock file that it asks about`() async throws {
        let path = "\(self.directory.path)/missing/locks.db"
        for command in [["ls"], ["show", "a"], ["why", "a"], ["graph"]] {
            let result = try await self.run(command + ["--store", "sqlite:\(path)"])
            #expect(result.status == 0 && result.errors.contains("there is no lock file at \(path)"))
        }
        #expect(access("\(self.directory.path)/missing", F_OK) != 0)
    }

    @Test
    func `a store that no directory holds is refused, and not made elsewhere`() async throws {
        let (program, home) = ("'\(HoldfastProcess.program)'", "\(self.directory.path)/missing")
        let script = """
            mkdir gone && cd gone && rmdir ../gone
            \(program) run --store sqlite:./l.db a -- true; echo $?
            cd / && unset HOLDFAST_STORE XDG_STATE_HOME && HOME=\(home) \(program) run --store sqlite: a -- true; echo $?
            """
        let result = try await self.run(["run", "a", "--", "sh", "-c", "cd '\(self.directory.path)'\n\(script)"])
        #expect(result.output == "69\n69\n")
        #expect(result.errors.contains("the current directory was deleted"))
        #expect(result.errors.contains("the home directory \(home) does not exist"))
        #expect(access(home, F_OK) != 0)
    }

    @Test
    func `an empty label leaves all locks to be taken`() async throws {
        let result = try await self.run([
            "run", "--label=", "a", "b", "--", HoldfastProcess.program, "ls", "--format", "json",
        ])
        #expect(result.output.contains(#""resource":"a""#) && result.output.contains(#""resource":"b""#))
    }

    @Test
    func `output that nobody can read is an error`() async throws {
        let program = "'\(HoldfastProcess.program)'"
        let result = try await self.run(["run", "a", "--", "sh", "-c", "\(program) ls >&-; echo $?"])
        #expect(result.output == "74\n")
    }

    @Test
    func `watch reports changes as lines of JSON`() async throws {
        let watch = try HoldfastProcess(["watch", "--interval", "50ms", "--format", "jsonl"], in: self.directory)
        let seen = "\(self.directory.path)/seen"
        let job = try HoldfastProcess(
            ["run", "job", "--", "sh", "-c", "until [ -e \(seen) ]; do sleep 0.02; done"],
            in: self.directory
        )
        try await eventually { watch.output.contains(#""event":"acquired","resource":"job""#) }
        #expect(!watch.output.contains(#""event":"ended""#))
        try self.directory.write("", to: "seen")
        #expect(await job.end().status == 0)
        try await eventually { watch.output.contains(#""event":"ended","resource":"job""#) }
        try await watch.signal(SIGTERM)
        #expect(await watch.end().status == 143)
    }

    @Test
    func `names from other processes cannot move the cursor`() async throws {
        let shown = try await self.run(["show", "a\u{202E}b"])
        #expect(shown.output == "No lock named 'a\\u{202E}b' is held. Rate limits are not shown here.\n")
        let refused = try await self.run(["show", "a\u{1B}[2Jb"])
        #expect(refused.status == 78)
        #expect(!refused.errors.contains("\u{1B}"))
    }

    @Test
    func `doctor finds no problem with SQLite, and one with a missing server`() async throws {
        let well = try await self.run(["doctor", "--format", "json"])
        #expect(well.status == 0, "\(well.output)")
        let ill = try await self.run(["doctor"], ["HOLDFAST_STORE": "redis://\(ClosedPort.address)?timeout=100ms"])
        #expect(ill.status == 69)
        #expect(ill.output.contains("problem"))
    }

    @Test
    func `--version prints the versions of the libraries`() async throws {
        let result = try await self.run(["--version"])
        #expect(result.status == 0)
        let expected =
            /holdfast [0-9.]+ \(hiredis [0-9.]+, SQLite 3\.[0-9.]+, libpq [0-9.]+, ZooKeeper client [0-9.]+\)\n/
        #expect(try expected.wholeMatch(in: result.output) != nil)
    }

    @Test
    func `bench prints a line of JSON`() async throws {
        for options in [["--processes", "1"], ["--processes", "2"], ["--processes", "2", "--scoped"]] {
            let result = try await self.run(["bench", "--workload", "cont16", "--seconds", "0.2"] + options)
            #expect(result.status == 0, "\(result.errors)")
            #expect(result.output.contains(#""workload":"cont16""#))
            #expect(result.output.contains(#""overlaps":0"#))
        }
    }

    @Test(arguments: [["--workload", "crowd"], ["--held", "10"], ["--workload", "read100"]])
    func `bench refuses --scoped where it would have no effect`(_ options: [String]) async throws {
        let result = try await self.run(["bench", "--scoped"] + options)
        #expect(result.status == 78 && result.errors.contains("--scoped applies only"), "\(result.errors)")
    }

    @Test
    func `an interrupted demo ends its workers`() async throws {
        let demo = try HoldfastProcess(["demo", "--directory", self.directory.path], in: self.directory)
        try await eventually { demo.output.contains("rebuilds the cache") }
        try await demo.signal(SIGINT)
        #expect(await demo.end().status == 130)
        // The directory in the arguments identifies the workers of this test.
        try await eventually {
            !Self.commandLines().contains { $0.contains("demo-worker\0") && $0.contains(self.directory.path) }
        }
    }

    private static func commandLines() -> [String] {
        ScratchDirectory.entries(of: "/proc").filter { Int($0) != nil }.map {
            TestDirectory.proc("/proc/\($0)/cmdline")
        }
    }
}
