// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Foundation
import HoldfastCore
import HoldfastHummingbird
import HoldfastKit
import HoldfastRedis
import HoldfastTestSupport
import HoldfastTesting
import Hummingbird
import HummingbirdTesting
import NIOCore
import Testing

@testable import Holdfast

@Suite("What released versions have stored opens", .serialized, .timeLimit(.minutes(15)))
final class ReleasedDataTests: Sendable {
    private struct Writer: CacheWriter {
        let changes = Collector<CacheChange<String, Int>>()

        func write(_ changes: [CacheChange<String, Int>]) async throws { changes.forEach(self.changes.append) }
    }

    private static let versions = (1...7).map { "0.\($0)" }
    private static let fixtures = URL(filePath: #filePath)
        .appending(path: "../../../../../Support/Fixtures").standardized
    private static let restore = """
        local dump = ARGV[2]:gsub('..', function(digits) return string.char(tonumber(digits, 16)) end)
        return redis.call('RESTORE', KEYS[1], ARGV[1], dump)
        """

    private let directory = FileManager.default.temporaryDirectory.appending(path: "holdfast-\(UUID())")

    deinit { try? FileManager.default.removeItem(at: self.directory) }

    @Test(arguments: Self.versions)
    func `sessions and responses in Redis`(of version: String) async throws {
        let server = try await Self.server(with: "\(version)/redis.txt")
        try await self.checkValues(at: server.url)
        server.kill()
    }

    @Test(arguments: Self.versions.suffix(4))
    func `sessions and responses in a directory`(of version: String) async throws {
        try self.copy("durable.db", of: version)
        try await self.checkValues(at: "file:\(self.directory.path)")
    }

    @Test(arguments: Self.versions.suffix(3))
    func `sessions and responses on a Redlock`(of version: String) async throws {
        var servers: [RedisServer] = []
        for number in 0..<3 { servers.append(try await Self.server(with: "\(version)/redlock-\(number).txt")) }
        let hosts = servers.map { "127.0.0.1:\($0.port)" }.joined(separator: ",")
        try await self.checkValues(at: "redis://\(hosts)?guard=off&timeout=5s")
        for server in servers { server.kill() }
    }

    @Test(arguments: [
        ("0.3", 1_799_444_193, 0), ("0.4", 1_799_444_198, 1), ("0.5", 1_799_444_203, 3), ("0.6", 1_799_444_208, 3),
        ("0.7", 1_799_444_213, 2),
    ])
    func `the record of a job`(of version: String, latest: Int, failures: Int) async throws {
        let server = try await Self.server(with: "\(version)/redis.txt")
        let record = JobRecord(try #require(StoredJob(text: server.execute("GET", "hf:{report}:j"))))
        #expect(record.latest == Int64(latest) && record.next == Int64(latest + 1))
        #expect(record.times.open.total == failures)
    }

    @Test(arguments: Self.versions)
    func `the changes in a journal`(of version: String) async throws {
        try self.copy("journal", of: version)
        let writer = Writer()
        try await withCacheService(tier: MemoryCacheTier()) { [directory] service in
            let cache = try service.sharedCache("orders", of: Int.self, keyedBy: String.self) {
                $0.writing = .behind(writer, journal: FileWriteJournal(directory: directory.path))
            }
            try await cache.writeToSource(4, for: "new")
        }
        let changes = writer.changes.values.sorted { $0.version < $1.version }
        #expect(changes.map(\.key) == ["a", "ä", "gone", "new"] && changes.map(\.value) == [2, 3, nil, 4])
    }

    private func checkValues(at url: String) async throws {
        try await withHoldfast(url: url) { holdfast in
            let sessions = try holdfast.persistDriver("sessions")
            #expect(try await sessions.get(key: "hbs.ada", as: String.self) == "Köln")
            #expect(try await sessions.get(key: "hbs.gone", as: String.self) == nil)
            try await sessions.set(key: "hbs.ada", value: "Bonn")
            #expect(try await sessions.take(key: "hbs.ada", as: String.self) == "Bonn")
            #expect(try await sessions.get(key: "hbs.ada", as: String.self) == nil)

            let router = Router()
            let payments = try holdfast.persistDriver("payments")
            router.add(middleware: IdempotencyKey(payments, locks: holdfast.locks) { _, _ in "ada" })
            router.post("payments") { _, _ in "paid again" }
            let headers: HTTPFields = [try #require(.init("Idempotency-Key")): "order-7"]
            try await Application(router: router).test(.router) { client in
                func pay(_ amount: String) async throws -> TestResponse {
                    try await client.execute(
                        uri: "/payments",
                        method: .post,
                        headers: headers,
                        body: .init(string: amount)
                    )
                }
                let (repeated, other) = (try await pay("10 EUR"), try await pay("11 EUR"))
                #expect(String(buffer: repeated.body) == "paid" && other.status == .unprocessableContent)
            }
        }
    }

    private static func server(with keys: String) async throws -> RedisServer {
        let server = try await RedisServer()
        for line in try String(contentsOf: Self.fixtures.appending(path: keys), encoding: .utf8).split(separator: "\n")
        {
            let fields = line.split(separator: " ", maxSplits: 2).map(String.init)
            #expect(try server.execute("EVAL", Self.restore, "1", fields[2], fields[0], fields[1]) == "OK")
        }
        return server
    }

    private func copy(_ name: String, of version: String) throws {
        let files = FileManager.default
        try files.createDirectory(
            at: self.directory,
            withIntermediateDirectories: true,
            attributes: [.posixPermissions: 0o700]
        )
        let copy = self.directory.appending(path: name)
        try files.copyItem(at: Self.fixtures.appending(path: "\(version)/\(name)"), to: copy)
        try files.setAttributes([.posixPermissions: 0o600], ofItemAtPath: copy.path)
    }
}
#endif
