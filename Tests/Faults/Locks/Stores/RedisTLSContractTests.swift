// SPDX-License-Identifier: Apache-2.0

import HoldfastContracts
import HoldfastCore
import HoldfastRedis
import HoldfastTestSupport
import RedisTestSupport
import Testing

#if TLS
@Suite("RedisLockStore keeps the contract over TLS, with the minimum permissions", .fault, .timeLimit(.minutes(5)))
struct RedisTLSStoreContractTests {
    @Test(arguments: StoreContract.cases)
    func keeps(_ promise: StoreContract.Case) async throws {
        let url = try await TLSServer.shared.value.url
        let prefix = SharedServers.uniqueName("contract") + "/"
        try await promise.check(
            StoreContract.Subject(namePrefix: prefix, shortLease: promise.calmLease) { try RedisLockStore(url: url) }
        )
    }

    @Test("Random commands get the replies of LockTable", arguments: 0..<5 as Range<UInt64>)
    func model(block: UInt64) async throws {
        let url = try await TLSServer.shared.value.url
        let subject = StoreContract.Subject(namePrefix: SharedServers.uniqueName("model") + "/") {
            try RedisLockStore(url: url)
        }
        try await ModelRun(commands: 15, tolerance: .seconds(600)).check(
            subject,
            seeds: block * 200..<(block + 1) * 200
        )
    }
}

/// A server that speaks TLS, with a user who may do no more than is needed.
private final class TLSServer: Sendable {
    static let shared = SharedResource { try await TLSServer() }

    private let certificates: TestCertificates
    private let port: UInt16
    private let server: RedisServer

    init() async throws {
        self.certificates = try await TestCertificates()
        self.port = try SparePort.reserve()
        self.server = try await RedisServer(arguments: self.certificates.redisArguments(port: self.port))
        let rules = RedisPermissions.rules(prefix: "lk:")
        try self.server.execute(["ACL", "SETUSER", "locks", "on", ">secret"] + rules)
    }

    var url: String {
        let authority = self.certificates.path("ca.crt")
        return "rediss://locks:secret@127.0.0.1:\(self.port)?prefix=lk:&timeout=10s&ca=\(authority)"
    }
}
#endif
