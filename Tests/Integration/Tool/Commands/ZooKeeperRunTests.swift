// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastCommands
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import Testing

/// `holdfast run --store zookeeper://…` in real processes on the server that all tests share.
@Suite(.timeLimit(.minutes(15)))
struct ZooKeeperRunTests {
    private let directory: TestDirectory

    init() throws { self.directory = try TestDirectory() }

    private func run(_ arguments: [String], on store: String? = nil) async throws -> HoldfastProcess.Result {
        let variables = store.map { ["HOLDFAST_STORE": $0] } ?? [:]
        return try await HoldfastProcess.run(arguments, in: self.directory, variables: variables)
    }

    @Test
    func `the command runs under the lock, others wait or give up, and tokens increase`() async throws {
        let server = try await SharedServers.zooKeeper.value
        let store = "\(server.url)/\(SharedServers.uniqueName())?session=30s&tick=200ms"
        var last: UInt64 = 0
        for _ in 0..<3 {
            let result = try await self.run([
                "run", "--store", store, "nightly", "--", "sh", "-c", "echo $HOLDFAST_FENCING_TOKEN; exit 7",
            ])
            #expect(result.status == 7, "\(result.errors)")
            let token = try #require(UInt64(result.output.filter(\.isNumber)))
            #expect(token > last)
            last = token
        }
        let holder = try HoldfastProcess(
            ["run", "--store", store, "nightly", "--"] + self.directory.sleeper("pid"),
            in: self.directory
        )
        let command = try await self.directory.pid(in: "pid")
        let late = try await self.run(["run", "--store", store, "--wait", "0", "nightly", "--", "true"])
        #expect(late.status == 75)
        let listed = try await self.run(["ls", "--store", store, "--format", "jsonl"])
        #expect(listed.output.contains("nightly"))
        #expect(listed.status == 0)
        kill(command, SIGTERM)
        let end = await holder.end()
        #expect(end.status == 143)
        #expect(try await self.run(["run", "--store", store, "--wait", "0", "nightly", "--", "true"]).status == 0)
    }

    @Test
    func `a missing server and a wrong address have their exit codes and one line`() async throws {
        let gone = "zookeeper://\(ClosedPort.address)/jobs?timeout=500ms"
        // A label of a host name has at most 63 characters, so no DNS server is asked.
        let unnamed = "zookeeper://\(String(repeating: "x", count: 64)).invalid/jobs?timeout=500ms"
        for (store, status) in [
            (gone, 69), (unnamed, 69), ("zookeepers://\(ClosedPort.address)", 78),
            ("zookeeper://\(ClosedPort.address)?session=canary", 78),
        ]
            as [(String, Int32)]
        {
            let result = try await self.run(["run", "--store", store, "--wait", "1s", "x", "--", "true"])
            #expect(result.status == status, "\(store): \(result.errors)")
            #expect(result.errors.split(separator: "\n").count == 1, "\(result.errors)")
            #expect(!result.errors.contains("canary"))
        }
    }

    @Test
    func `no command prints the id of a session or a password (S3)`() async throws {
        let server = try await SharedServers.zooKeeper.value
        let root = SharedServers.uniqueName()
        let url = "zookeeper://anna:canary77@\(server.hosts)/\(root)"
        let store = "\(url)?session=30s&tick=200ms"
        let ready = "\(self.directory.path)/ready"
        let holder = try HoldfastProcess(
            ["run", "nightly", "--", "sh", "-c", "env > \(ready).new; mv \(ready).new \(ready); exec sleep 600"],
            in: self.directory,
            variables: ["HOLDFAST_STORE": store]
        )
        try await eventually { access(ready, F_OK) == 0 }
        let session = try #require(try server.session(ofNode: "/\(root)/nightly/"))
        let secrets = ["canary77", "\(session)", String(UInt64(bitPattern: session), radix: 16)]
        var said = ""
        for arguments in [
            ["ls"], ["show", "nightly"], ["why", "nightly"], ["graph"], ["graph", "--format", "dot"], ["doctor"],
            ["acquire", "other", "--wait", "0"], ["run", "nightly", "--wait", "0", "--", "env"], ["revoke", "nobody"],
            ["bench", "--workload", "seq1", "--seconds", "0.05"],
        ] {
            for format in ["table", "json"] {
                let hasFormat = ["ls", "show", "why", "doctor"].contains(arguments[0])
                let result = try await self.run(arguments + (hasFormat ? ["--format", format] : []), on: store)
                said += result.output + result.errors
            }
        }
        let wrong = try await self.run(["ls"], on: "\(url)?session=1s")
        said += wrong.output + wrong.errors
        #expect(try await self.run(["revoke", "nightly", "--force"], on: store).status == 0)
        let end = await holder.end()
        #expect(end.status == 76)
        said += end.output + end.errors
        for secret in secrets { #expect(!said.contains(secret), "\(said)") }
        // The password is in the variable that the user set, and in no other variable.
        let names = self.directory.text("ready").split(separator: "\n").filter { $0.contains("canary77") }
        #expect(names.allSatisfy { $0.hasPrefix("HOLDFAST_STORE=") }, "\(names)")
    }
}
