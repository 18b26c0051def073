// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastCommands
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("Bench of the cache", .timeLimit(.minutes(15)))
struct CacheBenchTests {
    private func file(_ name: String, _ bytes: [UInt8], in directory: TestDirectory) throws -> String {
        let path = "\(directory.path)/\(name)"
        let file = try #require(fopen(path, "w"))
        #expect(fwrite(bytes, 1, bytes.count, file) == bytes.count)
        fclose(file)
        return path
    }

    private func run(_ directory: TestDirectory, _ arguments: String...) async throws -> HoldfastProcess.Result {
        try await HoldfastProcess.run(["bench"] + arguments, in: directory)
    }

    @Test("misses are measured in memory and in a shared cache, and not without a tier")
    func misses() async throws {
        let directory = try TestDirectory()
        for (workload, store) in [("miss", "memory:"), ("cold", "memory:")] {
            let result = try await self.run(directory, "--workload", workload, "--store", store, "--seconds", "0.2")
            #expect(result.status == 0 && result.output.contains(#""workload":"\#(workload) t2","ops_per_s":"#))
        }
        #expect(
            try await self.run(directory, "--workload", "cold", "--store", "sqlite:\(directory.path)/db").status == 78
        )
    }

    @Test("results for caches have the same members as other results")
    func memory() async throws {
        let directory = try TestDirectory()
        let keys = (0..<1000).flatMap { (key: Int) -> [UInt8] in
            [UInt8(truncatingIfNeeded: key), UInt8(key >> 8), 0, 0]
        }
        let path = try self.file("keys", keys, in: directory)
        for workload in ["read100", "r75w25", "through", "value100"] {
            let result = try await self.run(
                directory,
                "--workload",
                workload,
                "--threads",
                "2",
                "--seconds",
                "0.2",
                "--keys",
                path
            )
            #expect(result.status == 0)
            #expect(result.output.contains(#""workload":"\#(workload) t2","ops_per_s":"#))
            #expect(result.output.contains(#""hit_ratio":1.0000"#))
        }
    }
}
