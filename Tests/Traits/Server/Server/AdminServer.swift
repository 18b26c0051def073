// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Foundation
import HoldfastAccess
import HoldfastAudit
import HoldfastHummingbird
import HoldfastViews
import HoldfastTestSupport
import HoldfastTesting
import Hummingbird
import HummingbirdTesting
import NIOCore
import Testing

@testable import HoldfastServer

/// The routes below `/v1`, as `METHOD /path`.
let allRoutes = Set(
    APIRoute.allCases.map(\.rawValue) + CacheRoute.allCases.map(\.rawValue) + TokenRoute.allCases.map(\.rawValue)
)

/// A server with all routes, and a service with the caches `products` and `users`, which have the keys `a/1` and `b/1`.
struct AdminServer: Sendable {
    struct Options: Sendable {
        /// The access, if it is not the file with the clients `admin`, `viewer` and `team`.
        var access: ServerAccess?
        var keyLimit: RateLimit?
    }

    struct Answer {
        let status: Int
        let text: String
        let headers: HTTPFields

        subscript(member: String) -> String? {
            (try? JSONSerialization.jsonObject(with: Data(self.text.utf8)) as? [String: Any])?[member] as? String
        }
    }

    let client: any TestClientProtocol
    let tokens: [String: String]
    let accessPath: String
    let auditPath: String
    let tier: MemoryCacheTier
    let bus: MemoryCacheBus
    let products: SharedCache<String, String>

    /// Sends a request as a client of the file, or with a token; one with a body is a POST.
    func send(_ path: String, _ body: String? = nil, as name: String = "admin", headers: HTTPFields = [:]) async throws
        -> Answer
    {
        let response = try await self.client.execute(
            uri: "/v1/\(path)",
            method: body == nil ? .get : .post,
            headers: [.authorization: "Bearer \(self.tokens[name] ?? name)"] + headers,
            body: body.map { ByteBuffer(string: $0) }
        )
        return Answer(status: response.status.code, text: String(buffer: response.body), headers: response.headers)
    }

    /// Calls a function while a directory stands at the path of the audit log, after a log-in has been recorded.
    func whileAuditFails(_ body: () async throws -> Void) async throws {
        try await eventually("the log-in is not recorded") {
            try String(contentsOfFile: self.auditPath, encoding: .utf8).contains("access.granted")
        }
        try FileManager.default.removeItem(atPath: self.auditPath)
        try FileManager.default.createDirectory(atPath: self.auditPath, withIntermediateDirectories: false)
        try await body()
        try FileManager.default.removeItem(atPath: self.auditPath)
    }

    /// Runs a test, and returns the entries of the audit log that have the outcome of a change or a read.
    @discardableResult
    static func run(_ options: Options = Options(), _ test: @escaping @Sendable (AdminServer) async throws -> Void)
        async throws -> [AuditRecord]
    {
        let folder = try TemporaryDirectory.make(prefix: "admin")
        defer { TemporaryDirectory.remove(folder) }
        let path = folder + "/access.json"
        let tokens = try Self.writeClients(to: path)
        let access = try options.access ?? .policy(AccessFile(path))
        let audit = try await AuditLog(path: folder + "/audit.log")
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { await audit.run() }
            defer { group.cancelAll() }
            try await Self.serve(access, keyLimit: options.keyLimit, audit: audit) { client, tier, bus, products in
                try await test(
                    AdminServer(
                        client: client,
                        tokens: tokens,
                        accessPath: path,
                        auditPath: audit.path,
                        tier: tier,
                        bus: bus,
                        products: products
                    )
                )
            }
        }
        let log = try String(contentsOfFile: audit.path, encoding: .utf8)
        #expect(!log.contains(/hf_\w+_\w{32}/) && !log.contains("secret"), "\(log)")
        return log.split(separator: "\n").compactMap { AuditRecord(line: Array($0.utf8)) }
            .filter { !$0.action.hasPrefix("log.") && !$0.action.hasPrefix("access.") && $0.action != "change.begin" }
    }

    private static func serve(
        _ access: ServerAccess,
        keyLimit: RateLimit?,
        audit: AuditLog,
        _ test:
            @escaping @Sendable (any TestClientProtocol, MemoryCacheTier, MemoryCacheBus, SharedCache<String, String>)
            async throws ->
            Void
    ) async throws {
        let (tier, bus) = (MemoryCacheTier(), MemoryCacheBus())
        try await withLockService(store: MemoryStore()) { locks in
            try await locks.acquire("test/start", mode: .shared).release()
            try await withCacheService(tier: tier, bus: bus, locks: locks) { caches in
                let products = try await Self.filled("products", in: caches)
                let users = try await Self.filled("users", in: caches)
                defer { withExtendedLifetime(users) {} }
                let limits = RequestLimits(byKey: keyLimit, on: locks)
                let shared = TierOperator(tier: tier, bus: bus, locks: locks)
                let router = Router(context: ServerRequestContext.self)
                router.add(middleware: AccessControl(access, audit: audit))
                router.addRoutes(LockAPI(locks: locks, limits: limits, audit: audit).routes(), atPath: "v1")
                router.addRoutes(CacheAPI(sharing: shared, limits: limits, audit: audit).routes(), atPath: "v1")
                router.addRoutes(TokenAPI(access, limits: limits, audit: audit).routes(), atPath: "v1")
                // Without tokens, the server needs the address of its caller.
                let setup: TestingSetup = if case .thisMachine = access.kind { .live } else { .router }
                try await Application(router: router).test(setup) { try await test($0, tier, bus, products) }
            }
        }
    }

    private static func writeClients(to path: String) throws -> [String: String] {
        let rules = [
            "admin": AccessRule(.administrator), "viewer": AccessRule(.viewer),
            "team": AccessRule(.operator, caches: ["prod*"]),
        ]
        var tokens: [String: String] = [:]
        for (name, rule) in rules {
            let token = try ClientToken.random(for: name)
            try AccessPolicy.change(file: path) { policy throws(AccessPolicyError) in
                try policy.adding(token, rule: rule, expiringAfter: nil, at: .now)
            }
            tokens[name] = token.text
        }
        return tokens
    }

    private static func filled(_ name: String, in caches: CacheService) async throws -> SharedCache<String, String> {
        let cache = try caches.sharedCache(name, of: String.self, keyedBy: String.self)
        for group in ["a", "b"] {
            _ = try await cache.value(for: "\(group)/1", options: CacheOptions().with { $0.tags = [group] }) {
                "secret"
            }
        }
        return cache
    }
}
#endif
