// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import Testing

/// Holders of `holdfast run --store zookeeper://…` that lose their server or their session, or are killed.
@Suite("Holders on ZooKeeper that fail", .fault, .serialized, .timeLimit(.minutes(5)))
struct ZooKeeperHolderTests {
    private let directory: TestDirectory

    init() throws { self.directory = try TestDirectory() }

    /// Starts a command under the lock `nightly`.
    private func start(_ store: String, _ command: [String]) throws -> HoldfastProcess {
        try HoldfastProcess(["run", "--store", store, "nightly", "--"] + command, in: self.directory)
    }

    @Test(.row("Z2"))
    func `a server that stops responding: the command ends before its session, with the exit code of a lost lock`()
        async throws
    {
        try await measure("the end of the command, session 10 s", within: .seconds(10)) {
            let server = try await ZooKeeperServer()
            let holder = try self.start("\(server.url)/jobs?session=10s&tick=200ms", self.directory.sleeper("pid"))
            let command = try await self.directory.pid(in: "pid")
            server.pause()
            let silent = ContinuousClock.now
            try await eventually { !isAlive(command) }
            let time = silent.duration(to: .now)
            let end = await holder.end()
            #expect(end.status == 76, "\(end.errors)")
            server.resume()
            unlink("\(self.directory.path)/pid")
            return time
        }
    }

    @Test
    func `a leader whose session expires in an outage campaigns again`() async throws {
        let server = try await ZooKeeperServer()
        let led = "\(self.directory.path)/led"
        let leader = try HoldfastProcess(
            [
                "elect", "--store", "\(server.url)/jobs?session=4s&tick=200ms", "nightly", "--", "sh", "-c",
                "echo $$ >> \(led); grep -c . \(led) | grep -q 2 || sleep 60",
            ],
            in: self.directory
        )
        try await eventually { Int32(self.directory.text("led")) != nil }
        server.pause()
        try await eventually { leader.errors.contains("trying again until it answers") }
        server.resume()
        let end = await leader.end()
        #expect(end.status == 0, "\(end.errors)")
        #expect(self.directory.text("led").split(separator: "\n").count == 2, "\(end.errors)")
    }

    @Test(.row("H1"))
    func `on ZooKeeper, a killed holder blocks others for at most its session timeout`() async throws {
        let server = try await ZooKeeperServer()
        // The session, and two ticks of the server.
        try await measure("the grant to the next holder, session 4 s", within: .milliseconds(4400)) {
            let store = "\(server.url)/jobs?tick=200ms&session="
            let holder = try self.start("\(store)4s", self.directory.sleeper("pid"))
            let command = try await self.directory.pid(in: "pid")
            let next = try self.start("\(store)20s", ["sh", "-c", "echo > \(self.directory.path)/next"])
            try await TestStore.untilWaiting(for: "nightly", in: "\(store)20s")
            let killed = ContinuousClock.now
            try await holder.signal(SIGKILL)
            try await eventually { access("\(self.directory.path)/next", F_OK) == 0 }
            let time = killed.duration(to: .now)
            #expect(await next.end().status == 0)
            #expect(!isAlive(command))
            for name in ["pid", "next"] { unlink("\(self.directory.path)/\(name)") }
            return time
        }
    }

    @Test(.row("Z1"))
    func `a holder stopped for longer than its session loses the lock, and never prints the session id`() async throws {
        let server = try await ZooKeeperServer()
        let holder = try self.start("\(server.url)/jobs?session=4s&tick=200ms", self.directory.sleeper("pid"))
        let command = try await self.directory.pid(in: "pid")
        let session = try #require(try server.session(ofNode: "/jobs/nightly/"))
        try await holder.signal(SIGSTOP)
        try await eventually { try server.session(ofNode: "/jobs/nightly/") == nil }
        try await holder.signal(SIGCONT)
        let end = await holder.end()
        #expect(end.status == 76 && !isAlive(command))
        for secret in ["\(session)", String(UInt64(bitPattern: session), radix: 16)] {
            #expect(!(end.output + end.errors).contains(secret), "\(end.errors)")
        }
    }
}
