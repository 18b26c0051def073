// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastCommands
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
                #expect(try await self.run("ls", "invoices/*", "--store", url).output.isEmpty)
                let why = try await self.run("why", lock, "--store", url)
                #expect(why.output.contains("loads this key for all"), "\(why.output)\(why.errors)")
                return 1
            }
            #expect(try await self.run("why", lock, "--store", url).output.contains("is free"))
        }
    }

    @Test func `doctor, top and cache see ZooKeeper and Redis together`() async throws {
        let locks = "\(try await SharedServers.zooKeeper.value.url)/\(SharedServers.uniqueName())?tick=200ms"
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
