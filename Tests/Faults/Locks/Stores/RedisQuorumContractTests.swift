// SPDX-License-Identifier: Apache-2.0

import HoldfastContracts
import HoldfastCore
import HoldfastRedis
import HoldfastTestSupport
import RedisTestSupport
import Testing

@Suite("RedisQuorumLockStore keeps the contract", .fault, .timeLimit(.minutes(5)))
struct RedisQuorumStoreContractTests {
    @Test("On three servers", arguments: StoreContract.cases)
    func keeps(_ promise: StoreContract.Case) async throws {
        try await Self.check(promise, QuorumServers.three.value.configuration)
    }

    @Test("On five servers of which two are down", arguments: StoreContract.cases)
    func keepsWithoutTwo(_ promise: StoreContract.Case) async throws {
        try await Self.check(promise, QuorumServers.threeOfFive.value.configuration)
    }

    /// What depends on the servers whose answer comes too late to count.
    ///
    /// A second store that asks for the same grant may hear of a higher token from them, and waiters may have come to them
    /// in another order.
    private static let needsAllAnswers = [
        "sent twice is one hold", "sends its request again keeps its place", "wait limit of a request starts again",
    ]

    @Test(
        "With the restart guard, without waiting for all servers",
        arguments: StoreContract.cases.filter { promise in
            !needsAllAnswers.contains { promise.description.contains($0) }
        }
    )
    func keepsGuarded(_ promise: StoreContract.Case) async throws {
        var configuration = try await QuorumServers.old.value.configuration
        configuration.restartGuard = .seconds(600)
        configuration.waitsForAll = false
        try await Self.check(promise, configuration)
    }

    private static func check(_ promise: StoreContract.Case, _ configuration: RedisQuorumConfiguration) async throws {
        let prefix = SharedServers.uniqueName("contract") + "/"
        let subject = StoreContract.Subject(namePrefix: prefix, shortLease: promise.calmLease) {
            try RedisQuorumLockStore(configuration: configuration)
        }
        try await promise.check(subject)
    }

    @Test("Random commands get the replies of LockTable", arguments: 0..<10 as Range<UInt64>)
    func model(block: UInt64) async throws {
        let configuration = try await QuorumServers.three.value.configuration
        let subject = StoreContract.Subject(namePrefix: SharedServers.uniqueName("model") + "/") {
            try RedisQuorumLockStore(configuration: configuration)
        }
        try await ModelRun(commands: 15, tolerance: .seconds(600)).check(
            subject,
            seeds: block * 200..<(block + 1) * 200
        )
    }

    @Test("Random commands get the replies of LockTable without two of five", arguments: 0..<3 as Range<UInt64>)
    func modelWithoutTwo(block: UInt64) async throws {
        let configuration = try await QuorumServers.threeOfFive.value.configuration
        let subject = StoreContract.Subject(namePrefix: SharedServers.uniqueName("model") + "/") {
            try RedisQuorumLockStore(configuration: configuration)
        }
        try await ModelRun(commands: 15, tolerance: .seconds(600)).check(
            subject,
            seeds: block * 200..<(block + 1) * 200
        )
    }

    @Test("Random commands get the replies of LockTable while leases run out", arguments: 0..<6 as Range<UInt64>)
    func modelInTime(seed: UInt64) async throws {
        let configuration = try await QuorumServers.three.value.configuration
        let subject = StoreContract.Subject(
            namePrefix: SharedServers.uniqueName("timed") + "/",
            shortLease: .seconds(4)
        ) {
            try RedisQuorumLockStore(configuration: configuration)
        }
        try await ModelRun(commands: 30, passesTime: true).check(subject, seeds: seed..<seed + 1)
    }
}

/// Several servers for all cases: each has names of its own.
private final class QuorumServers: Sendable {
    static let three = SharedResource { try await QuorumServers(count: 3) }
    /// Who sees them for the first time believes that they have been up for an hour, since all their clocks say so.
    static let old = SharedResource { try await QuorumServers(count: 3, areOld: true) }
    static let threeOfFive = SharedResource { try await QuorumServers(count: 5, down: 2) }

    private let servers: [RedisServer]

    init(count: Int, down: Int = 0, areOld: Bool = false) async throws {
        var servers: [RedisServer] = []
        for _ in 0..<count { servers.append(try await RedisServer(hasOwnClock: areOld)) }
        if areOld { for server in servers { try server.setClock(ahead: .seconds(3600)) } }
        for server in servers.suffix(down) { server.kill() }
        self.servers = servers
    }

    /// Without a guard, since the servers have just started; and waiting for all, since the model is one place.
    var configuration: RedisQuorumConfiguration {
        var configuration = RedisQuorumConfiguration(
            servers: self.servers.map { server in
                var configuration = RedisConfiguration(port: Int(server.port))
                // All cases connect at the same moment.
                configuration.timeout = .seconds(10)
                return configuration
            }
        )
        configuration.restartGuard = nil
        configuration.waitsForAll = true
        return configuration
    }
}
