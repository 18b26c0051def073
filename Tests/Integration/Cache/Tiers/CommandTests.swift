// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastCache
import HoldfastNATS
import HoldfastTestSupport
import HoldfastTesting
import Testing
import TierTestSupport

@Suite("holdfast cache on other stores than Redis", .timeLimit(.minutes(15)))
struct CommandTests {
    private let directory: TestDirectory
    private let name = SharedServers.uniqueName()

    init() throws { self.directory = try TestDirectory() }

    @discardableResult
    private func run(_ line: String, on url: String) async throws -> String {
        let arguments = ["cache"] + line.split(separator: " ").map(String.init) + ["--store", url]
        let result = try await HoldfastProcess.run(arguments, in: self.directory)
        #expect(result.status == 0, "\(line): \(result.errors)")
        return result.output
    }

    @Test(arguments: [TierKind.memcached, .nats, .hazelcast, nil])
    func `entries are set, read, listed, removed, invalidated and counted`(_ kind: TierKind?) async throws {
        let url = try await kind?.shared.url() ?? "file:\(self.directory.path)/cache"
        try await self.run("set \(self.name) eu/ä 41", on: url)
        try await self.run("set \(self.name) us/1 42", on: url)
        #expect(try await self.run("get \(self.name) eu/ä", on: url).contains("41"))
        try await self.run("rm \(self.name) us/1", on: url)
        try await self.run("invalidate \(self.name) --prefix eu/", on: url)
        let list = try await self.run("ls \(self.name)", on: url)
        #expect(list.contains("eu/ä") && list.contains("invalidated") && !list.contains("us/1"))
        let row = try await self.run("stats", on: url).split(separator: "\n").first { $0.hasPrefix(self.name) }
        let cells = try #require(row).split(separator: " ").compactMap { Int($0) }
        #expect(cells.count == 5 && cells[0] == 1 && cells[1] > 0 && cells[2...] == [1, 1, 0], "\(cells)")
    }

    @Test(arguments: [TierKind.nats, .memcached])
    func `services with a bus on NATS learn of a change`(_ kind: TierKind) async throws {
        let bus = try await TierKind.nats.shared.url() + "&subject=\(self.name)"
        let url = kind == .nats ? bus : try await kind.shared.url()
        try await kind.withCache(self.name, at: url, bus: try NATSCacheBus(url: bus)) { cache in
            try await cache.set("old", for: "k")
            try await self.run("rm \(self.name) k" + (kind == .nats ? "" : " --bus \(bus)"), on: url)
            try await eventually { try await cache.get("k") == nil }
        }
    }

    @Test(arguments: [TierKind.nats, .memcached])
    func `warm names a line that the server refuses, and loads the others`(_ kind: TierKind) async throws {
        let url = try await kind.shared.url()
        let values = ["a", String(repeating: "b", count: 1_100_000), "c"]
        try self.directory.write(
            values.map { #"{"key":"\#($0.prefix(1))","value":"\#($0)"}\#n"# }.joined(),
            to: "lines"
        )
        let arguments = ["cache", "warm", self.name, "\(self.directory.path)/lines", "--store", url]
        let result = try await HoldfastProcess.run(arguments, in: self.directory)
        #expect(
            result.status == 65 && result.errors.contains("line 2: ") && result.output.contains("loaded 2 of 3"),
            "\(result)"
        )
        #expect(try await HoldfastProcess.run(["doctor", "--store", url], in: self.directory).status == 0)
    }

    @Test func `a directory has locks too, which doctor checks once there is a lock file`() async throws {
        let store = ["--store", "file:\(self.directory.path)"]
        func output(of arguments: [String]) async throws -> String {
            let result = try await HoldfastProcess.run(arguments + store, in: self.directory)
            #expect(result.status == 0, "\(result)")
            return result.output
        }
        #expect(try await !output(of: ["doctor"]).contains("integrity"))
        _ = try await output(of: ["acquire", "nightly"])
        #expect(try await output(of: ["ls"]).contains("nightly"))
        let findings = try await output(of: ["doctor"])
        #expect(findings.contains("for caches") && findings.contains("integrity"))
    }

    @Test func `a mistyped directory is named and not created`() async throws {
        let arguments = ["cache", "invalidate", "a", "--all", "--yes", "--store", "file:\(self.directory.path)/typo"]
        let result = try await HoldfastProcess.run(arguments, in: self.directory)
        #expect(result.status == 69 && result.errors.contains("no directory"))
    }

    @Test func `a mistyped bucket is named and not created`() async throws {
        let url = try await TierKind.nats.shared.url() + "&bucket=typo"
        let result = try await HoldfastProcess.run(["cache", "ls", "a", "--store", url], in: self.directory)
        #expect(result.status != 0 && result.errors.contains("no bucket typo"))
    }
}
