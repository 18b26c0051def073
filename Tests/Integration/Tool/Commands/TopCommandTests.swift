// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import Holdfast
import HoldfastCommands
import HoldfastConsole
import HoldfastTestSupport
import Testing

@Suite
struct TopCommandTests {
    @Test
    func `without a terminal, each read prints totals and a table`() async throws {
        let directory = try TestDirectory()
        let job = try HoldfastProcess(["run", "nightly", "--"] + directory.sleeper("pid"), in: directory)
        _ = try await directory.pid(in: "pid")
        let top = try await HoldfastProcess.run(["top", "--count", "2", "--interval", "100ms"], in: directory)
        #expect(top.status == 0, "\(top.errors)")
        #expect(top.output.split(separator: "\n").count { $0.contains("1 holder, 0 waiters") } == 2)
        #expect(top.output.split(separator: "\n").count { $0.hasPrefix("nightly ") } == 2)
        try await job.signal(15)
        _ = await job.end()
    }

    @Test
    func `serve starts the program beside this one, with its options`() async throws {
        let directory = try TestDirectory()
        let end = try await directory.shell(
            """
            mkdir $D/bin && cp "$HOLDFAST" $D/bin/holdfast && cd $D
            bin/holdfast serve --listen 1 2> missing; echo $? >> missing
            bin/holdfast serve --help > help || exit 1
            printf '#!/bin/sh\\necho "$@" > %s/arguments' $D > bin/holdfast-serve && chmod +x bin/holdfast-serve
            bin/holdfast serve --listen '1 2'
            """
        )
        #expect(end.status == 0)
        #expect(
            directory.text("missing").contains("`make install`") && directory.text("missing").hasSuffix("\n69")
        )
        #expect(directory.text("help").contains("holdfast-serve"))
        #expect(directory.text("arguments") == "--listen 1 2")
    }

    @Test
    func `at a terminal, the page is live, and the terminal is as before at the end`() async throws {
        let directory = try TestDirectory()
        let terminal = try await TestTerminal(in: directory)
        try terminal.type("stty rows 20 cols 120; stty -g > $D/before; export TERM=xterm\n")
        try terminal.type("$HOLDFAST top --interval 100ms\n")
        try await terminal.wait(for: "no holders")
        let job = try HoldfastProcess(["run", "nightly", "--"] + directory.sleeper("pid"), in: directory)
        try await terminal.wait(for: "> nightly")
        try terminal.type("\r")
        try await terminal.wait(for: "'nightly' is held by")
        // Ctrl-Z gives the terminal back, and `fg` shows the page again.
        try terminal.type("\u{1A}")
        try await terminal.wait(for: "Stopped")
        try terminal.type("stty -g > $D/stopped; echo step $((0+1)); fg\n")
        try await terminal.wait(for: "step 1")
        let shown = terminal.text.count
        try await eventually("the page is not shown again") {
            terminal.text.dropFirst(shown).contains("'nightly' is held by")
        }
        try terminal.type("\u{1B}")
        try await eventually { terminal.text.suffix(2000).contains("> nightly") }
        try terminal.type("q")
        try await terminal.waitForPrompt()
        try terminal.type("stty -g > $D/after; echo step $((1+1))\n")
        try await terminal.wait(for: "step 2")
        let before = directory.text("before")
        #expect(!before.isEmpty && directory.text("after") == before && directory.text("stopped") == before)
        try await job.signal(15)
        _ = await job.end()
    }
}
