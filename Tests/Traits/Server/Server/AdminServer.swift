// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Foundation
import HoldfastAccess
import HoldfastAudit
import HoldfastHummingbird
import HoldfastOperators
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
        /// Whether the audit log is strict and is not written.
        var isAuditStuck = false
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

    /// Runs a test, and returns the entries of the audit log that are neither about the log nor about log-ins.
    @discardableResult
    static func run(_ options: Options = Options(), _ test: @escaping @Sendable (AdminServer) async throws -> Void)
        async throws -> [AuditRecord]
    {
        let folder = try TemporaryDirectory.make(prefix: "admin")
        defer { TemporaryDirectory.remove(folder) }
        let path = folder + "/access.json"
        let tokens = try Self.writeClients(to: path)
        let access = try options.access ?? .policy(AccessFile(path))
        var configuration = AuditLogConfiguration()
        configuration.isStrict = options.isAuditStuck
        let audit = try await AuditLog(path: folder + "/audit.log", configuration: configuration)
        try await withThrowingTaskGroup(of: Void.self) { group in
            if !options.isAuditStuck { group.addTask { await audit.run() } }
            defer { group.cancelAll() }
            try await Self.serve(access, keyLimit: options.keyLimit, audit: audit) { client, tier, bus, products in
                try await test(
                    AdminServer(
                        client: client,
                        tokens: tokens,
                        accessPath: path,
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
            .filter { !$0.action.hasPrefix("log.") && !$0.action.hasPrefix("access.") }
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
                try await Application(router: router).test(.router) { try await test($0, tier, bus, products) }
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
