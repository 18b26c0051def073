// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastSystem
import HoldfastTestSupport
import Testing

/// What a user sees on the screen of a terminal.
@Suite(.timeLimit(.minutes(5)))
struct ScreenTests {
    private let directory: TestDirectory

    init() throws { self.directory = try TestDirectory() }

    @Test
    func `top fits the screen at each size, and leaves it as it was`() async throws {
        let screen = try await TmuxScreen(in: self.directory, columns: 90, rows: 12)
        let names = ["nightly"] + (0..<21).map { "job/\($0)" }
        let job = try HoldfastProcess(["run"] + names + ["--"] + self.directory.sleeper("pid"), in: self.directory)
        _ = try await self.directory.pid(in: "pid")
        try await screen.run("echo before $((1+1))")
        try await screen.wait(for: "before 2")

        try await screen.run("$HOLDFAST top --interval 100ms")
        try await screen.wait(for: "22 holders")
        let first = try await screen.text.split(separator: "\n", omittingEmptySubsequences: false)
        #expect(first.count <= 12 && first.allSatisfy { $0.count <= 90 })
        #expect(first[0].hasPrefix("holdfast top"), "the first line was scrolled away")

        try await screen.resize(columns: 40, rows: 30)
        try await screen.wait(for: "nightly")
        #expect(try await screen.text.contains("22 holders"))

        try await screen.press("q")
        try await screen.wait(for: "before 2")
        #expect(try await !screen.text.contains("nightly"))
        try await job.signal(SIGTERM)
        _ = await job.end()
    }

    /// Commands under a lock, which a user must be able to use in the same way.
    private static let prefixes = ["$HOLDFAST run job --", "flock $D/job.lock"]

    @Test(arguments: prefixes)
    func `a pager shows the output of the command, and reads its keys`(prefix: String) async throws {
        let screen = try await TmuxScreen(in: self.directory, rows: 10)
        try await screen.run("\(prefix) seq 100 | LESS= less; echo left $((1+1))")
        try await screen.wait(for: "9\n:")
        try await screen.press("G")
        try await screen.wait(for: "100\n(END)")
        try await screen.press("q")
        try await screen.wait(for: "left 2")
    }

    @Test(arguments: prefixes)
    func `a command with redirected input asks for a password at the terminal`(prefix: String) async throws {
        let screen = try await TmuxScreen(in: self.directory)
        let ask = #"read -rsp "Password: " word < /dev/tty; echo; echo "$(cat) for $word" | tr a-z A-Z"#
        try self.directory.write("#!/bin/bash\n\(ask)\n", to: "import")
        try self.directory.write("rows\n", to: "dump.sql")
        try await screen.run("\(prefix) bash $D/import < $D/dump.sql")
        try await screen.wait(for: "Password:")
        try await screen.run("tea")
        try await screen.wait(for: "ROWS FOR TEA")
        #expect(try await !screen.text.contains("tea"), "the password was shown")
    }

    @Test(arguments: prefixes)
    func `Ctrl-Z stops the command, fg continues it, and Ctrl-C ends it`(prefix: String) async throws {
        let screen = try await TmuxScreen(in: self.directory)
        try await screen.run("\(prefix) sh -c 'echo works $((1+1)); exec sleep 600'")
        try await screen.wait(for: "works 2")
        try await screen.press("C-z")
        try await screen.wait(for: "Stopped")
        try await screen.run("clear; jobs")
        try await screen.wait(for: "Stopped")
        try await screen.run("fg")
        try await screen.wait(for: "fg\n")
        try await screen.press("C-c")
        try await screen.run("echo \"ended $?\"")
        try await screen.wait(for: "ended 130")
    }
}
