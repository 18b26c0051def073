// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastCommands
import HoldfastConsole
import HoldfastRedis
import HoldfastTestSupport
import HoldfastTesting
import Testing

/// A Redis whose user may not read the eviction policy.
@Suite(.timeLimit(.minutes(15)))
struct HiddenPolicyTests {
    @Test(arguments: [1, 3])
    func `locks are refused with the setting to add, and doctor agrees`(count: Int) async throws {
        let directory = try TestDirectory()
        var servers: [RedisServer] = []
        for _ in 0..<count { servers.append(try await RedisServer()) }
        for server in servers { try server.execute("ACL", "SETUSER", "default", "-info", "-config") }
        let hosts = servers.map { "127.0.0.1:\($0.port)" }.joined(separator: ",")
        let url = "redis://\(hosts)?timeout=60s" + (count > 1 ? "&guard=off" : "")
        func holdfast(_ arguments: String..., on url: String) async throws -> HoldfastProcess.Result {
            try await HoldfastProcess.run(arguments, in: directory, variables: ["HOLDFAST_STORE": url])
        }

        let refused = try await holdfast("run", "x", "--", "echo", "ran", on: url)
        #expect(refused.output.isEmpty && refused.errors.contains("eviction=allow"))
        let doctor = try await holdfast("doctor", on: url)
        #expect(doctor.status == ExitStatus.unavailable && doctor.output.contains("eviction=allow"))

        #expect(try await holdfast("run", "x", "--", "echo", "ran", on: url + "&eviction=allow").output == "ran\n")
        #expect(try await holdfast("doctor", on: url + "&eviction=allow").status == 0)
        for server in servers {
            try server.execute(["ACL", "SETUSER", "default"] + RedisPermissions.rules(prefix: ""))
        }
        #expect(try await holdfast("run", "x", "--", "echo", "ran", on: url).output == "ran\n")
    }
}
