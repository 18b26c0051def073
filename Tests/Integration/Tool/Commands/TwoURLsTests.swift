// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastCommands
import HoldfastCore
import HoldfastKit
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("One view of a service's two stores", .timeLimit(.minutes(15)))
struct TwoURLsTests {
    private let directory: TestDirectory

    init() throws { self.directory = try TestDirectory() }

    private func run(_ arguments: String..., variables: [String: String] = [:]) async throws -> HoldfastProcess.Result {
        try await HoldfastProcess.run(arguments, in: self.directory, variables: variables)
    }

    private func zooKeeperURL(alsoNaming others: String = "") async throws -> String {
        "\(try await SharedServers.zooKeeper.value.url)\(others)/\(SharedServers.uniqueName())?tick=200ms"
    }

    @Test(arguments: [TestStore.redis, .postgres])
    func `ls and why name the process that has claimed a key`(store: TestStore) async throws {
        let url = try await store.url(in: self.directory)
        let parts = try CacheParts.make(StoreURL(url))
        try await withCacheService(tier: parts.tier, bus: parts.bus) { caches in
            let pages = try caches.sharedCache("shop/pages", of: Int.self, keyedBy: String.self) {
                $0.options.hardTimeout = .seconds(600)
                $0.loadLease = .seconds(60)
            }
            _ = try await pages.value(for: "warm") { 0 }
            let lock = "cache/shop/pages/a/b"
            _ = try await pages.value(for: "a/b") {
                let list = try await self.run("ls", "--store", url)
                #expect(list.output.contains(lock), "\(list.errors)")
                let none = try await self.run("ls", "invoices/*", "--store", url)
                #expect(none.output.isEmpty && none.errors.contains("that match 'invoices/*'"), "\(none.errors)")
                let why = try await self.run("why", lock, "--store", url)
                #expect(why.output.contains("loads this key for all"), "\(why.output)\(why.errors)")
                return 1
            }
            #expect(try await self.run("why", lock, "--store", url).output.contains("No lock named"))
        }
    }

    @Test func `doctor, top and cache see ZooKeeper and Redis together`() async throws {
        let locks = try await self.zooKeeperURL()
        let caches = try await TestStore.redis.url(in: self.directory)
        let both = ["HOLDFAST_STORE": locks, "HOLDFAST_CACHES_STORE": caches]
        #expect(try await self.run("cache", "set", "prices", "tea", "3", variables: both).status == 0)
        #expect(try await self.run("cache", "get", "prices", "tea", "--store", caches).output.contains("3"))

        let doctor = try await self.run("doctor", variables: both)
        #expect(doctor.status == 0)
        #expect(doctor.output.contains("ensemble: zookeeper://") && doctor.output.contains("caches: redis://"))
        #expect(doctor.output.contains("depend on the single server"))
        let top = try await self.run("top", "--list", "caches", "--count", "1", variables: both)
        #expect(top.output.contains("prices"), "\(top.errors)")

        let closed = try ReservedPort()
        let down = try await self.run(
            "doctor",
            "--store",
            locks,
            "--caches-store",
            "redis://127.0.0.1:\(closed.number)"
        )
        #expect(down.status == 69)
        withExtendedLifetime(closed) {}
    }

    @Test func `doctor names an outage of the locks first, and still tells of the processes`() async throws {
        let closed = try ReservedPort()
        let caches = try await TestStore.redis.url(in: self.directory)
        let locks = "zookeeper://127.0.0.1:\(closed.number)/shop?timeout=1s"
        let doctor = try await self.run("doctor", "--store", locks, "--caches-store", caches)
        let lines = doctor.output.split(separator: "\n")
        #expect(doctor.status == 69)
        #expect(lines.count > 2 && lines[0].hasPrefix("problem  store") && lines[1].hasPrefix("problem"), "\(lines)")
        #expect(doctor.output.contains("health: critical: The store grants no locks"), "\(doctor.output)")
        #expect(doctor.output.contains("processes: No process reports"), "\(doctor.output)")
        withExtendedLifetime(closed) {}
    }

    @Test func `doctor names a dead server of an ensemble`() async throws {
        let closed = try ReservedPort()
        let dead = "127.0.0.1:\(closed.number)"
        let doctor = try await self.run("doctor", "--store", self.zooKeeperURL(alsoNaming: ",\(dead)"))
        #expect(doctor.output.contains("1 of 2 servers work, and not \(dead)"), "\(doctor.output)")
        withExtendedLifetime(closed) {}
    }

    @Test(arguments: [TestStore.redis, .postgres, nil])
    func `a lock store is the same under two spellings, and differs from another one`(store: TestStore?) async throws {
        func identity(of url: String) async throws -> LockStoreIdentity {
            try await withLockService(store: StoreFactory.make(StoreURL(url))) { locks in
                try await locks.withLock("connected") { _ in }
                return try #require(await locks.storeIdentity())
            }
        }
        func newURL() async throws -> String {
            if let store { return try await store.url(in: self.directory) }
            return try await self.zooKeeperURL()
        }
        let url = try await newURL()
        let one = try await identity(of: url)
        let respelled = try await identity(of: url.replacing("127.0.0.1", with: "localhost"))
        #expect(respelled != one && !respelled.differs(from: one))
        #expect(try await identity(of: newURL()).differs(from: one))
    }

    @Test func `the variable of the caches does not count beside --store, and a file can name both`() async throws {
        let caches = try await TestStore.redis.url(in: self.directory)
        let locks = try await TestStore.sqlite.url(in: self.directory)
        let set = ["cache", "set", "prices", "tea", "3"]
        let beside = try await HoldfastProcess.run(
            set + ["--store", locks],
            in: self.directory,
            variables: ["HOLDFAST_CACHES_STORE": caches]
        )
        #expect(beside.status == 78 && beside.errors.contains("--caches-store"))

        let file = self.directory.fresh("stores")
        try await ChildProcess.shell(
            "umask 077; printf 'HOLDFAST_STORE=%s\\nHOLDFAST_CACHES_STORE=%s\\n' '\(locks)' '\(caches)' >'\(file)'"
        )
        #expect(try await HoldfastProcess.run(set + ["--store-file", file], in: self.directory).status == 0)
    }
}
