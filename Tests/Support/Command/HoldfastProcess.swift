// SPDX-License-Identifier: Apache-2.0

import HoldfastCommands
package import HoldfastConsole
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import Testing

/// A `holdfast` process of a test, which ends with the test process at the latest.
package final class HoldfastProcess: Sendable {
    /// The result of a run.
    package struct Result: Sendable {
        package let status: Int32
        package let output: String
        package let errors: String
    }

    private let child: GuardedChild
    private let files: String

    /// The program that was built with the tests, or the one in `HOLDFAST_PROGRAM`, for example an optimised build.
    package static let program: String = {
        if let path = getenv("HOLDFAST_PROGRAM") { return String(cString: path) }
        var buffer = [CChar](repeating: 0, count: 4096)
        let count = readlink("/proc/self/exe", &buffer, buffer.count - 1)
        let path = String(decoding: buffer.prefix(max(0, count)).map { UInt8(bitPattern: $0) }, as: UTF8.self)
        return path.split(separator: "/").dropLast().reduce("") { "\($0)/\($1)" } + "/holdfast"
    }()

    /// Restores the default effect of Ctrl-C and similar signals. The background jobs of a script ignore them, and so
    /// would the processes that tests start.
    private static let signalsAreHeard: Void = {
        let ignored = unsafeBitCast(SIG_IGN, to: Int.self)
        for number in [SIGINT, SIGQUIT, SIGHUP, SIGTERM] {
            var action = sigaction()
            guard sigaction(number, nil, &action) == 0 else { continue }
            if unsafeBitCast(action.__sigaction_handler.sa_handler, to: Int.self) == ignored {
                HoldfastSystem.signal(number, SIG_DFL)
            }
        }
    }()

    /// Starts `holdfast` with arguments.
    package init(_ arguments: [String], in directory: TestDirectory, variables: [String: String] = [:]) throws {
        try #require(access(Self.program, X_OK) == 0, "\(Self.program) is missing; build the product holdfast")
        _ = Self.signalsAreHeard
        self.files = directory.fresh("process")
        var environment = ["PATH": "/usr/local/bin:/usr/bin:/bin", "HOME": directory.path, "HOLDFAST": Self.program]
        environment["HOLDFAST_STORE"] = "sqlite:\(directory.path)/locks.db"
        environment.merge(variables) { $1 }
        self.child = try GuardedChild(
            ([
                "/bin/sh", "-c",
                "files=$1; shift; exec \"$HOLDFAST\" \"$@\" >\"$files.out\" 2>\"$files.err\" </dev/null",
            ]
                + ["sh", self.files] + arguments).map { CText($0) },
            environment: environment.map { CText("\($0.key)=\($0.value)") }
        )
    }

    deinit { self.child.setDeadline(0) }

    /// Runs `holdfast`, and waits until it has ended.
    package static func run(
        _ arguments: [String],
        in directory: TestDirectory,
        variables: [String: String] = [:]
    ) async throws -> Result {
        try await HoldfastProcess(arguments, in: directory, variables: variables).end()
    }

    /// The process id; waits until the process runs.
    package var pid: Int32 {
        get async throws {
            try await eventually { self.child.process != nil }
            return try #require(self.child.process)
        }
    }

    /// Sends a signal to the program, and not to its child processes.
    package func signal(_ number: Int32) async throws { kill(try await self.pid, number) }

    /// Waits until the process has ended.
    package func end() async -> Result {
        let end = await self.child.end()
        return Result(status: end.status, output: self.output, errors: self.errors)
    }

    /// The output so far.
    package var output: String { TestDirectory.text(of: "\(self.files).out") }
    /// The text on stderr so far.
    package var errors: String { TestDirectory.text(of: "\(self.files).err") }
}

/// The private directory of a test.
package final class TestDirectory: Sendable {
    package let path: String

    package init() throws { self.path = try TemporaryDirectory.make(prefix: "holdfast-cli-") }

    deinit { TemporaryDirectory.remove(self.path) }

    /// A name that no other file uses.
    package func fresh(_ name: String) -> String { "\(self.path)/\(name)-\(UInt64.random(in: 0...UInt64.max))" }

    /// The text of a file; empty if the file does not exist.
    package static func bytes(of path: String) -> [UInt8] {
        guard let file = try? FileDescriptor(opening: path, flags: O_RDONLY, followsLinks: true) else { return [] }
        return (try? file.read(count: Int(file.status().st_size))) ?? []
    }

    package static func text(of path: String) -> String { String(decoding: Self.bytes(of: path), as: UTF8.self) }

    /// The text of a file in this directory, without the last line break.
    package func text(_ name: String) -> String {
        let text = Self.text(of: "\(self.path)/\(name)")
        return text.hasSuffix("\n") ? String(text.dropLast()) : text
    }

    /// Creates a file in this directory.
    package func write(_ text: String, to name: String) throws {
        try SecretFile.write(text, to: "\(self.path)/\(name)")
    }
}

/// Whether a process is running; a zombie is not.
package func isAlive(_ pid: Int32) -> Bool {
    let stat = TestDirectory.proc("/proc/\(pid)/stat")
    guard let end = stat.lastIndex(of: ")") else { return false }
    return !stat[end...].hasPrefix(") Z") && !stat[end...].hasPrefix(") X")
}

extension TestDirectory {
    /// The text of a file in /proc, whose size is unknown.
    package static func proc(_ path: String) -> String {
        let descriptor = open(path, O_RDONLY)
        guard descriptor >= 0 else { return "" }
        defer { close(descriptor) }
        return (try? SecretFile.text(from: descriptor, named: path)) ?? ""
    }
}

extension TestDirectory {
    /// A command that writes its process id to a file in this directory, and sleeps until it is killed.
    package func sleeper(_ file: String) -> [String] {
        let path = "\(self.path)/\(file)"
        return ["sh", "-c", "echo $$ > \(path).new; mv \(path).new \(path); exec sleep 600"]
    }

    /// Waits for a process id in a file in this directory.
    package func pid(in file: String) async throws -> Int32 {
        try await eventually("no process id in \(file)") { Int32(self.text(file)) != nil }
        return try #require(Int32(self.text(file)))
    }

    /// Runs a script as ``shell(_:store:)`` does, but in this directory and with its stderr in the file `said`.
    ///
    /// `holdfast` is on its path, and `await COMMAND` repeats a command until it succeeds.
    package func script(_ script: String, store: String? = nil, launcher: [String] = []) async throws
        -> GuardedChild.End
    {
        let start = """
            cd $D; exec 2> said; mkdir bin; ln -s "$HOLDFAST" bin/holdfast; PATH=$D/bin:$PATH
            await() { for _ in $(seq 1200); do "$@" && return; sleep 0.05; done; exit 99; }

            """
        return try await self.shell(start + script, store: store, launcher: launcher)
    }

    /// Runs a script in which `$HOLDFAST` is the program and `$D` this directory, with the given store or that of the
    /// directory. `launcher` is a command that gets the shell as its arguments.
    package func shell(_ script: String, store: String? = nil, launcher: [String] = []) async throws -> GuardedChild.End
    {
        let environment = [
            "PATH=\(Environment.process["PATH"] ?? "/usr/bin:/bin")", "HOME=\(self.path)", "D=\(self.path)",
            "HOLDFAST=\(HoldfastProcess.program)", "HOLDFAST_STORE=\(store ?? "sqlite:\(self.path)/locks.db")",
        ]
        let output = self.fresh("output")
        defer { TestOutput.record(Self.text(of: output)) }
        let redirected = ["/bin/sh", "-c", #"exec "$@" >>"$0" 2>&1"#, output]
        let child = try GuardedChild(
            (redirected + launcher + ["/bin/sh", "-c", script]).map { CText($0) },
            environment: environment.map { CText($0) },
            deadline: BootTime.now + 240_000_000_000
        )
        return await child.end()
    }
}
