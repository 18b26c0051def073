// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastCommands
import HoldfastConsole
import HoldfastTestSupport
import HoldfastTesting
import Testing

/// `holdfast demo`, which kills one of its workers and stops another.
@Suite(.fault, .serialized, .timeLimit(.minutes(5)))
struct DemoTests {
    private let directory: TestDirectory

    init() throws { self.directory = try TestDirectory() }

    private func run(_ arguments: [String]) async throws -> HoldfastProcess.Result {
        try await HoldfastProcess.run(arguments, in: self.directory)
    }

    @Test(.row("H1", "H2"))
    func `holdfast demo kills and stops workers: no two hold a lock, and late writes are rejected`() async throws {
        try self.directory.write("text\n", to: "indexed")
        let result = try await self.run(["demo", "--seconds", "15", "--directory", self.directory.path])
        #expect(result.status == 0, "\(result.output)\(result.errors)")
        let last = result.output.split(separator: "\n").last ?? ""
        #expect(last.hasPrefix(#"{"demo":"ok","store":"sqlite","workers":4,"#))
        // The demo causes one late write; on a busy machine, the write of another delayed worker can be rejected as
        // well.
        #expect(last.contains(/"overlaps":0,"refused_stale_writes":[1-9]/))
        #expect(result.output.contains("the writer holds 'catalog' alone"))
        #expect(result.output.contains("DEADLOCK found"))
    }

    @Test
    func `holdfast demo works in an empty directory, and rejects a missing one`() async throws {
        let end = try await self.directory.shell(
            """
            mkdir $D/empty; "$HOLDFAST" demo --seconds 15 --directory $D/empty > $D/said 2>&1 || exit 1
            "$HOLDFAST" demo --directory $D/none 2> /dev/null; [ $? = 78 ] || exit 2
            """
        )
        #expect(end == .exited(0), "\(self.directory.text("said"))")
    }

    @Test(.row("H1", "H2"))
    func `holdfast demo works on ZooKeeper, and goes on until two sessions have ended`() async throws {
        let server = try await SharedServers.zooKeeper.value
        let store = "\(server.url)/\(SharedServers.uniqueName())"
        let result = try await self.run([
            "demo", "--seconds", "6", "--store", "\(store)?session=4s&tick=200ms", "--workers", "3", "--format",
            "json",
            "--directory", self.directory.path,
        ])
        #expect(result.status == 0, "\(result.errors)")
        #expect(result.output.contains(#""demo":"ok""#))
    }
}
