// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastCommands
import HoldfastConsole
import HoldfastTestSupport
import Testing

/// Commands without `--store` and `HOLDFAST_STORE`.
@Suite(.timeLimit(.minutes(15)))
struct DefaultStoreTests {
    private let directory: TestDirectory

    init() throws { self.directory = try TestDirectory() }

    private func shell(_ script: String) async throws -> GuardedChild.End {
        try await self.directory.shell("unset HOLDFAST_STORE; exec > $D/output 2> $D/errors < /dev/null\n\(script)")
    }

    private var hasFile: Bool {
        !TestDirectory.bytes(of: "\(self.directory.path)/.local/state/holdfast/locks.db").isEmpty
    }

    @Test(arguments: ["run -E 0 x -- echo ran", "elect x -- echo ran", "acquire x", "revoke x", "bench --held 1"])
    func `a command that takes or changes locks does not guess its store`(command: String) async throws {
        #expect(try await self.shell("$HOLDFAST \(command)") == .exited(ExitStatus.configuration))
        #expect(self.directory.text("errors").contains("--store sqlite:"))
        #expect(self.directory.text("output").isEmpty && !self.hasFile)
    }

    @Test(arguments: ["ls", "why x", "graph", "jobs", "doctor", "top --count 1"])
    func `a command that only looks works, and creates no default`(command: String) async throws {
        #expect(try await self.shell("$HOLDFAST \(command)") == .exited(0), "\(self.directory.text("errors"))")
        #expect(!self.hasFile)
    }

    @Test(arguments: ["", "XDG_STATE_HOME=$D/state"], ["", "XDG_STATE_HOME=$D/state"])
    func `the user's file is the default once it exists`(before: String, after: String) async throws {
        let end = try await self.shell(
            "\(before) $HOLDFAST run --store sqlite: x -- true && \(after) $HOLDFAST run x -- echo ran"
        )
        #expect(end == .exited(0) && self.directory.text("output").hasPrefix("ran"), "\(self.directory.text("errors"))")
    }

    @Test
    func `watch sees the locks of a file that is created later`() async throws {
        let end = try await self.shell(
            """
            $HOLDFAST watch & watcher=$!
            sleep 1
            $HOLDFAST run later -- true && exit 1
            $HOLDFAST run --store sqlite: later -- sh -c 'until grep -q later $D/output; do sleep 0.1; done'
            kill $watcher
            """
        )
        #expect(end == .exited(0), "\(self.directory.text("errors"))")
    }
}
