// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import Testing

/// Candidates of `holdfast elect` during an outage of their server.
@Suite("Leader elections during an outage", .fault, .serialized, .timeLimit(.minutes(5)))
struct OutageTests {
    private let directory: TestDirectory

    init() throws { self.directory = try TestDirectory() }

    @Test
    func `a leader that loses its lock in an outage campaigns again`() async throws {
        let server = try await RedisServer()
        let led = "\(self.directory.path)/led"
        let leader = try HoldfastProcess(
            [
                "elect", "--lease", "3s", "x", "--", "sh", "-c",
                "echo $$ >> \(led); grep -c . \(led) | grep -q 2 || sleep 60",
            ],
            in: self.directory,
            variables: ["HOLDFAST_STORE": server.url]
        )
        try await eventually { Int32(self.directory.text("led")) != nil }
        server.pause()
        try await eventually { leader.errors.contains("trying again until it answers") }
        #expect(leader.errors.contains("waiting for the lock again"))
        server.resume()
        let end = await leader.end()
        #expect(end.status == 0, "\(end.errors)")
        #expect(self.directory.text("led").split(separator: "\n").count == 2)
        // The message appears once, for an outage of any length.
        #expect(end.errors.split(separator: "\n").count { $0.contains("trying again") } == 1)
    }

    @Test
    func `a candidate exits if it never reached the store, or on SIGINT during an outage`() async throws {
        let server = try await RedisServer()
        let variables = ["HOLDFAST_STORE": server.url]
        let leader = try HoldfastProcess(
            ["elect", "--lease", "3s", "x", "--", "sleep", "60"],
            in: self.directory,
            variables: variables
        )
        try await eventually { try server.execute("EXISTS", "x").contains("1") }
        server.kill()
        try await eventually { leader.errors.contains("trying again until it answers") }
        let never = try await HoldfastProcess.run(
            ["elect", "--lease", "1s", "x", "--", "true"],
            in: self.directory,
            variables: variables
        )
        #expect(never.status == 69, "\(never.errors)")
        #expect(!never.errors.contains("trying again"))
        try await leader.signal(SIGINT)
        let end = await leader.end()
        #expect(end.status == 130, "\(end.errors)")
    }
}
