// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache
import HoldfastHazelcast
package import HoldfastKeyValue
import HoldfastMemcached
import HoldfastNATS
package import HoldfastTestSupport
import HoldfastTesting
import Testing

/// The kinds of servers that keep entries of caches and no locks.
package enum TierKind: String, Sendable, CaseIterable {
    case memcached, nats
    /// The scripted member `hazelcast_member.py`, not a real one.
    case hazelcast

    /// The directory of the package.
    package static let root = "/" + #filePath.split(separator: "/").dropLast(4).joined(separator: "/")

    private static let sharedMember = SharedResource { try await TierKind.hazelcast.start() }

    /// The server for tests that neither stop nor fill it.
    package var shared: TestServer {
        get async throws {
            switch self {
            case .memcached: try await SharedServers.memcached
            case .nats: try await SharedServers.nats
            case .hazelcast: try await Self.sharedMember.value.running()
            }
        }
    }

    /// Starts a private server with additional arguments.
    package func start(_ arguments: [String] = []) async throws -> TestServer {
        switch self {
        case .memcached: try await TestServer.memcached(arguments)
        case .nats: try await TestServer.nats(["--jetstream"] + arguments)
        case .hazelcast:
            try await TestServer(scheme: self.rawValue) { port, _ in
                ["/usr/bin/python3", "\(Self.root)/Tests/Support/Tiers/hazelcast_member.py", "\(port)"] + arguments
            }
        }
    }

    /// The scheme of URLs with TLS.
    package var secureScheme: String { self == .nats ? "tls" : "\(self.rawValue)s" }

    /// Starts a private server with TLS, which may ask clients for a certificate.
    package func start(with certificates: TestCertificates, asksClients: Bool = false) async throws -> TestServer {
        let (chain, key) = (certificates.path("server.crt"), certificates.path("server.key"))
        let authority = certificates.path("ca.crt")
        var arguments: [String]
        switch self {
        case .memcached:
            arguments = ["-Z", "-o", "ssl_chain_cert=\(chain),ssl_key=\(key)"]
            if asksClients { arguments += ["-o", "ssl_verify_mode=2,ssl_ca_cert=\(authority)"] }
        case .nats:
            arguments = ["--tls", "--tlscert", chain, "--tlskey", key]
            if asksClients { arguments += ["--tlsverify", "--tlscacert", authority] }
        case .hazelcast:
            arguments = ["--tls", chain, key]
            if asksClients { arguments += ["--tls-clients", authority] }
        }
        return try await self.start(arguments)
    }

    /// Creates a client; Memcached has no use for the clock.
    package func tier(_ url: String, clock: ServerClock = ServerClock()) throws -> any CacheTier {
        switch self {
        case .memcached: try MemcachedTier(url: url)
        case .nats: try NATSCacheTier(NATSConfiguration(url: url), clock: clock)
        case .hazelcast: try HazelcastTier(HazelcastConfiguration(url: url), clock: clock)
        }
    }

    /// Runs work with a cache of a service of its own, as another process would have.
    package func withCache<Result: Sendable>(
        _ name: String = "test",
        at url: String,
        bus: (any CacheBus)? = nil,
        work: @escaping @Sendable (SharedCache<String, String>) async throws -> Result
    ) async throws -> Result {
        let service = try CacheService(tier: try self.tier(url), bus: bus)
        let cache = try service.sharedCache(name, of: String.self, keyedBy: String.self) {
            $0.options.timeToLive = .seconds(3600)
            $0.options.hardTimeout = .seconds(600)
            $0.loadLease = .seconds(120)
        }
        return try await withCacheService(service) { _ in
            try await eventually { bus == nil || service.isListening }
            return try await work(cache)
        }
    }
}
