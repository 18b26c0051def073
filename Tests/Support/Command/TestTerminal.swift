// SPDX-License-Identifier: Apache-2.0

import HoldfastConsole
import HoldfastSystem
import HoldfastTestSupport
package import Testing

/// A terminal with an interactive bash, which a test controls.
///
/// `$HOLDFAST` is the program and `$D` the directory of the test. The terminal echoes the input, so wait for text that
/// only the output contains, such as that of `echo step $((0+1))`.
package final class TestTerminal: Sendable {
    private let keyboard: Int32
    private let terminal: GuardedChild
    private let screen: String

    /// Opens a terminal.
    package init(in directory: TestDirectory) async throws {
        let keys = directory.fresh("keys")
        self.screen = directory.fresh("screen")
        try #require(mkfifo(keys, 0o600) == 0)
        // Opened for reading as well, so that opening does not block.
        self.keyboard = open(keys, O_RDWR | O_CLOEXEC)
        try #require(self.keyboard >= 0)
        let environment = [
            "PATH=/usr/local/bin:/usr/bin:/bin", "HOME=\(directory.path)", "D=\(directory.path)", "PS1=ready> ",
            "TERM=dumb", "SHELL=/bin/sh", "HOLDFAST=\(HoldfastProcess.program)",
            "HOLDFAST_STORE=sqlite:\(directory.path)/locks.db",
        ]
        let shell = "exec bash --norc --noprofile --noediting -i"
        self.terminal = try GuardedChild(
            ["/bin/sh", "-c", "exec script -qfc '\(shell)' /dev/null < '\(keys)' > '\(self.screen)'"].map { CText($0) },
            environment: environment.map { CText($0) },
            deadline: BootTime.now + 240_000_000_000
        )
        try await self.waitForPrompt()
    }

    deinit {
        self.terminal.setDeadline(0)
        close(self.keyboard)
    }

    /// Types a line, or a key such as `\u{3}` for Ctrl-C.
    package func type(_ text: String) throws { try Output.write(text, to: self.keyboard) }

    /// The output so far.
    package var text: String { TestDirectory.text(of: self.screen) }

    /// Waits for the prompt of the shell.
    package func waitForPrompt(sourceLocation: SourceLocation = #_sourceLocation) async throws {
        try await eventually("no prompt", sourceLocation: sourceLocation) { self.text.hasSuffix("ready> ") }
    }

    /// Waits until the output contains a string.
    package func wait(for text: String, sourceLocation: SourceLocation = #_sourceLocation) async throws {
        try await eventually("'\(text)' was not shown", sourceLocation: sourceLocation) { self.text.contains(text) }
    }
}
