// SPDX-License-Identifier: Apache-2.0

import HoldfastConsole
import HoldfastSystem
import HoldfastTestSupport
package import Testing

/// A terminal of tmux with an interactive bash, whose screen a test reads as a user sees it.
///
/// `$HOLDFAST` is the program and `$D` the directory of the test.
package final class TmuxScreen: Sendable {
    private let directory: TestDirectory
    /// The process that has the terminal, and ends what runs in it when it ends.
    private let server: GuardedChild

    /// Opens a terminal.
    ///
    /// - Parameters:
    ///   - directory: The directory of the test, which can have only one such terminal.
    ///   - columns: The width of the terminal.
    ///   - rows: The height of the terminal.
    package init(in directory: TestDirectory, columns: Int = 100, rows: Int = 20) async throws {
        self.directory = directory
        let environment = [
            "PATH=/usr/local/bin:/usr/bin:/bin", "HOME=\(directory.path)", "D=\(directory.path)", "PS1=ready> ",
            "LANG=C.UTF-8", "SHELL=/bin/sh", "HOLDFAST=\(HoldfastProcess.program)",
            "HOLDFAST_STORE=sqlite:\(directory.path)/locks.db",
        ]
        // Without the settings of the user, and not as a daemon, which would outlive the test.
        self.server = try GuardedChild(
            ["tmux", "-S", "\(directory.path)/tmux", "-f", "/dev/null", "-D"].map { CText($0) },
            environment: environment.map { CText($0) },
            deadline: BootTime.now + 240_000_000_000
        )
        try await eventually("tmux did not start") { access("\(directory.path)/tmux", F_OK) == 0 }
        let shell = "bash --norc --noprofile --noediting -i"
        try await self.tmux("new-session -d -x \(columns) -y \(rows) '\(shell)'")
        try await self.wait(for: "ready>")
    }

    deinit { self.server.setDeadline(0) }

    /// Presses keys, each a string or a name that tmux knows, such as `Enter` and `C-c`.
    package func press(_ keys: String...) async throws {
        let quoted = keys.map { "'\($0.replacing("'", with: #"'\''"#))'" }
        try await self.tmux("send-keys \(quoted.joined(separator: " "))")
    }

    /// Types a command and presses Return.
    package func run(_ command: String) async throws { try await self.press(command, "Enter") }

    /// Changes the size of the terminal.
    package func resize(columns: Int, rows: Int) async throws {
        try await self.tmux("resize-window -x \(columns) -y \(rows)")
    }

    /// What the screen shows now, without spaces at the end of lines.
    package var text: String {
        get async throws {
            try await self.tmux("capture-pane -p > $D/screen")
            return self.directory.text("screen")
        }
    }

    /// Waits until the screen shows a string.
    package func wait(for text: String, sourceLocation: SourceLocation = #_sourceLocation) async throws {
        try await eventually("'\(text)' is not on the screen", sourceLocation: sourceLocation) {
            try await self.text.contains(text)
        }
    }

    private func tmux(_ command: String) async throws {
        let end = try await self.directory.shell("tmux -S $D/tmux \(command) 2>> $D/tmux.log")
        try #require(end == .exited(0), "tmux \(command): \(self.directory.text("tmux.log"))")
    }
}
