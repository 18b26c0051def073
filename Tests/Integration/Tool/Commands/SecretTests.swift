// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastCommands
import HoldfastConsole
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import Testing

/// No output contains a secret.
@Suite(.timeLimit(.minutes(15)))
struct SecretTests {
    private static let canary = SharedServers.uniqueName("canary")
    /// A user of the shared server with this password.
    private static let user = SharedServers.uniqueName("user")

    private static func makeUser(on server: RedisServer) throws {
        let rules = ["reset", "on", ">\(Self.canary)", "allkeys", "allchannels", "+@all"]
        #expect(try server.execute(["ACL", "SETUSER", Self.user] + rules) == "OK")
    }

    @Test
    func `no command shows the password of the store or the id of a grant`() async throws {
        let server = try await SharedServers.redis.value
        let directory = try TestDirectory()
        let address = server.url.dropFirst("redis://".count)
        let prefix = SharedServers.uniqueName()
        try Self.makeUser(on: server)
        let right = "redis://\(Self.user):\(Self.canary)@\(address)/0?prefix=\(prefix):&timeout=20s"
        let wrong = "redis://\(Self.canary):\(Self.canary)@\(address)/0?timeout=60s"
        let nobody = ClosedPort.addresses

        let grant = try await HoldfastProcess.run(
            ["acquire", "held"],
            in: directory,
            variables: ["HOLDFAST_STORE": right]
        )
        #expect(grant.status == 0, "\(grant.errors)")
        let id = try #require(grant.output.firstMatch(of: /"id":"([0-9a-f]{32})"/)).output.1

        // None of these servers exists.
        let others = [
            "nosuch://:\(Self.canary)@\(nobody[0])", "redis://:\(Self.canary)@\(nobody[0])/0",
            "redis://:\(Self.canary)@\(nobody[0]),\(nobody[1])", "rediss://:\(Self.canary)@\(nobody[0])/0",
            "redis+cluster://\(Self.canary):\(Self.canary)@\(nobody[0])",
            "redis://:\(Self.canary)@\(nobody.joined(separator: ","))",
            "redis+sentinel://:\(Self.canary)@\(nobody[0])/name", "zookeepers://u:\(Self.canary)@\(nobody[0])",
            "zookeeper://\(Self.canary):\(Self.canary)@\(nobody[0])/x",
            "zookeeper://u:\(Self.canary)@\(nobody[0])/x?layout=none",
            "postgres://u:\(Self.canary)@\(nobody[0])/x", "postgres://u@\(nobody[0])/x?password=\(Self.canary)&no=1",
        ]
        let commands = [
            ["ls"], ["ls", "--format", "json"], ["show", "held"], ["show", "held", "--format", "json"], ["doctor"],
            ["doctor", "--format", "jsonl"], ["run", "--wait", "0", "held", "--", "true"], ["run", "x", "--", "true"],
            ["revoke", "held"], ["bench", "--workload", "seq1", "--seconds", "0.05"], ["renew"],
        ]
        let few = [["ls"], ["doctor", "--format", "json"], ["run", "x", "--", "true"]]
        // The test mostly waits for servers that do not answer, so all stores run concurrently.
        try await withThrowingTaskGroup(of: Void.self) { group in
            for (store, commands) in [(right, commands), (wrong, commands)] + others.map({ ($0, few) }) {
                group.addTask {
                    for arguments in commands {
                        let variables = ["HOLDFAST_STORE": store, "HOLDFAST_GRANT": grant.output]
                        let result = try await HoldfastProcess.run(arguments, in: directory, variables: variables)
                        for text in [result.output, result.errors] {
                            #expect(!text.contains(Self.canary), "\(arguments) on \(store.prefix(8))")
                            #expect(!text.contains(id), "\(arguments)")
                        }
                    }
                }
            }
            try await group.waitForAll()
        }
    }

    @Test
    func `the URL of the store can be in a file, but not in one that other users can read`() async throws {
        let directory = try TestDirectory()
        let file = "\(directory.path)/store"
        try SecretFile.write("  sqlite:\(directory.path)/other.db \nmore\n", to: file)
        let result = try await HoldfastProcess.run(["run", "--store-file", file, "x", "--", "true"], in: directory)
        #expect(result.status == 0, "\(result.errors)")
        #expect(access("\(directory.path)/other.db", F_OK) == 0)
        chmod(file, 0o644)
        let refused = try await HoldfastProcess.run(["ls", "--store-file", file], in: directory)
        #expect(refused.status == 78)
        #expect(refused.errors.contains("chmod 600"))
    }

    @Test
    func `the arguments of worker processes contain no password`() async throws {
        let server = try await SharedServers.redis.value
        let directory = try TestDirectory()
        try Self.makeUser(on: server)
        let address = server.url.dropFirst("redis://".count)
        let store =
            "redis://\(Self.user):\(Self.canary)@\(address)/0?prefix=\(SharedServers.uniqueName()):&timeout=20s"
        let bench = try HoldfastProcess(
            ["bench", "--workload", "cont16", "--seconds", "1", "--processes", "2"],
            in: directory,
            variables: ["HOLDFAST_STORE": store]
        )
        func workers() -> [String] {
            ScratchDirectory.entries(of: "/proc").filter { Int($0) != nil }
                .map { TestDirectory.proc("/proc/\($0)/cmdline") }.filter { $0.contains("bench-worker\0") }
        }
        try await eventually { !workers().isEmpty }
        for arguments in workers() { #expect(!arguments.contains(Self.canary)) }
        #expect(await bench.end().status == 0)
    }
}
