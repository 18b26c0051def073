// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import Holdfast
import HoldfastCache
import HoldfastCommands
import HoldfastConsole
import HoldfastCore
import HoldfastRuntime
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("Profiles, caches in top, and the audit log of commands", .timeLimit(.minutes(15)))
struct CacheOperationTests {
    private let directory: TestDirectory

    init() throws { self.directory = try TestDirectory() }

    private func run(_ line: String, variables: [String: String]) async throws -> HoldfastProcess.Result {
        try await HoldfastProcess.run(
            line.split(separator: " ").map(String.init),
            in: self.directory,
            variables: variables
        )
    }

    @Test func `profile and top show a running service, with the locks of its program`() async throws {
        let url = try await TestStore.redis.url(in: self.directory)
        let (parts, variables) = (try CacheParts.make(try StoreURL(url)), ["HOLDFAST_STORE": url])
        let caches = try CacheService(tier: parts.tier, bus: parts.bus)
        let products = try caches.sharedCache("products", of: String.self, keyedBy: String.self)
        try await withHoldfast(HoldfastService(locks: try LockService(store: MemoryStore()), caches: caches)) {
            service in
            try await eventually { caches.isListening }
            try await products.set("anvil", for: "eu/42")
            let locks = service.locks
            let work = Task {
                while true {
                    try await locks.withLock("invoices/1") { _ in _ = try await products.get("eu/42") }
                    try await Task.sleep(for: .milliseconds(10))
                }
            }
            defer { work.cancel() }
            let table = try await self.run("profile --for 2s", variables: variables)
            #expect(table.status == 0, "\(table.errors)")
            for part in ["Profile of ", "Memory", "invoices", "Tier: redis uses ", "LARGEST KEYS", "eu/42"] {
                #expect(table.output.contains(part), "\(table.output)")
            }
            let json = try await self.run("profile --for 100ms --format json", variables: variables).output
            #expect(
                json.contains(#""profile":{"version":1"#)
                    && json.contains(#""tier_sizes":[{"cache":"products","entries":1"#)
            )
            #expect(!json.contains("anvil") && !json.contains("holdfast:reports"), "\(json)")
            let top = try await self.run("top --list caches --count 1", variables: variables).output
            #expect(top.contains("1 cache, 1 process") && top.contains("\nproducts  "), "\(top)")
            #expect(top.contains("SAVED") && top.contains("COST"), "\(top)")
            #expect(!(try await self.run("cache stats", variables: variables).output.contains("reports")))

            let terminal = try await TestTerminal(in: self.directory)
            try terminal.type("stty rows 20 cols 100; TERM=xterm $HOLDFAST top --store '\(url)'\n")
            try await terminal.wait(for: "no holders")
            try terminal.type("4")
            try await terminal.wait(for: "> products")
            try terminal.type("\r")
            try await terminal.wait(for: "hot keys: eu/42 (100%)")
            try terminal.type("qq")
        }
    }

    @Test func `profile says why there is no profile`() async throws {
        let silent = try await self.run(
            "profile --for 1s",
            variables: ["HOLDFAST_STORE": "file:\(self.directory.path)"]
        )
        #expect(silent.status == 1 && silent.errors.contains("no process has sent a profile"), "\(silent.errors)")
        #expect(try await self.run("profile", variables: [:]).status == 78)
        #expect(try await self.run("top --list caches", variables: [:]).status == 78)
    }

    @Test func `profile shows the tier of a server that is too full for a request`() async throws {
        let server = try await RedisServer(arguments: ["--maxmemory", "1000"])
        defer { server.kill() }
        let full = try await self.run("profile --for 100ms", variables: ["HOLDFAST_STORE": server.url + "?timeout=20s"])
        #expect(
            full.status == 69 && full.output.contains("Tier: redis uses ") && full.errors.contains("OOM"),
            "\(full)"
        )
    }

    private var audited: [String: String] {
        [
            "HOLDFAST_STORE": "file:\(self.directory.path)/cache",
            "HOLDFAST_AUDIT_FILE": "\(self.directory.path)/audit.log",
        ]
    }

    @Test func `commands that run at once record their changes in one signed chain, without values`() async throws {
        let key = "\(self.directory.path)/key"
        try SecretFile.write(String(repeating: "5a", count: 32), to: key)
        let variables = self.audited.merging(["HOLDFAST_AUDIT_KEY_FILE": key]) { $1 }
        #expect(try await self.run("cache set shop a anvil --raw --reason test", variables: variables).status == 0)
        #expect(try await self.run("acquire nightly --lease 10m", variables: variables).status == 0)
        let lines = [
            "cache rm shop a b", "cache invalidate shop --tag t", "cache invalidate shop --all --yes",
            "revoke nightly --force", "revoke free",
        ]
        let statuses = try await withThrowingTaskGroup(of: Int32.self) { group in
            for line in lines { group.addTask { try await self.run(line, variables: variables).status } }
            return try await group.reduce(into: []) { $0.append($1) }
        }
        #expect(statuses.sorted() == [0, 0, 0, 0, 1])
        let log = self.directory.text("audit.log").split(separator: "\n")
        func count(_ action: String, _ part: String) -> Int {
            log.count { $0.contains(#""kind":"change","action":"\#(action)","actor":""#) && $0.contains(part) }
        }
        #expect(count("change.begin", "resource") == 7)
        #expect(count("cache.set", #""reason":"test""#) == 1 && count("cache.remove", #""resource":"shop""#) == 2)
        #expect(count("cache.invalidate", #""tag":"t""#) == 1 && count("cache.invalidate", #""all":"true""#) == 1)
        #expect(
            count("lock.force-release", #""outcome":"ok""#) == 1 && count("lock.revoke", #""outcome":"failed""#) == 1
        )
        #expect(!log.contains { $0.contains("anvil") })
        let verified = try await self.run(
            "audit verify \(self.directory.path)/audit.log --key-file \(key)",
            variables: [:]
        )
        #expect(verified.status == 0, "\(verified.errors)")
    }

    @Test func `a change that cannot be recorded is not made`() async throws {
        var variables = self.audited
        let log = variables.removeValue(forKey: "HOLDFAST_AUDIT_FILE") ?? ""
        #expect(try await self.run("cache set shop a 1", variables: variables).status == 0)
        #expect(try await self.run("cache rm shop a --reason lost", variables: variables).status == 78)
        #expect(
            try await self.run("cache rm shop a --audit-file \(log)/missing/log", variables: variables).status == 74
        )
        // `flock` holds the file as a server does.
        let script = "flock \(log) $HOLDFAST cache rm shop a --audit-file \(log) 2> $D/errors"
        let store = variables["HOLDFAST_STORE"]
        #expect(try await self.directory.shell(script, store: store).status == 74)
        #expect(self.directory.text("errors").contains("give commands a file of their own"))
        #expect(try await self.run("cache get shop a", variables: variables).output == "1\n")
    }
}
