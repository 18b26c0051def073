// SPDX-License-Identifier: Apache-2.0

import HoldfastContracts
import HoldfastCore
import HoldfastTestSupport
import HoldfastZooKeeper
import Testing

@Suite("ZooKeeperLockStore keeps the contract", .timeLimit(.minutes(15)))
struct ZooKeeperStoreContractTests {
    @Test("Between two sessions", arguments: StoreContract.cases)
    func keeps(_ promise: StoreContract.Case) async throws {
        try await Self.check(promise, "&release=confirmed&sharing=no")
    }

    @Test("Between two stores of one session, with releases in the background", arguments: StoreContract.cases)
    func keepsInOneSession(_ promise: StoreContract.Case) async throws {
        try await Self.check(promise, "")
    }

    /// Each case in one layout; in both when there is time.
    private static let casesInLayouts: [(String, StoreContract.Case)] = StoreContract.cases.enumerated()
        .flatMap { number, promise in
            let layouts = ["kazoo", "curator-rw"]
            return (Trials.isThorough ? layouts : [layouts[number % 2]]).map { ($0, promise) }
        }

    @Test("In the layouts of other clients", arguments: casesInLayouts)
    func keepsInLayout(_ layout: String, _ promise: StoreContract.Case) async throws {
        try await Self.check(promise, "&release=confirmed&sharing=no&layout=\(layout)")
    }

    /// Sessions and calls that outlive the pauses of a busy machine.
    private static let patience = "?session=60s&tick=200ms&timeout=60s"

    private static func check(_ promise: StoreContract.Case, _ settings: String) async throws {
        let url = try await SharedServers.zooKeeper.value.url + "/locks" + Self.patience
        let prefix = SharedServers.uniqueName("contract") + "/"
        try await promise.check(
            StoreContract.Subject(namePrefix: prefix, shortLease: promise.calmLease) {
                try ZooKeeperLockStore(url: url + settings)
            }
        )
    }

    /// What the names of random runs begin with; each seed has names of its own.
    private static let names = SharedServers.uniqueName("model") + "/"
    /// Of each block.
    private static let seeds: UInt64 = Trials.count(quick: 20, thorough: 200)

    @Test("Random commands get the replies of LockTable", arguments: 0..<10 as Range<UInt64>)
    func model(block: UInt64) async throws {
        let url = try await SharedServers.zooKeeper.value.url + "/locks\(Self.patience)&release=confirmed"
        let subject = StoreContract.Subject(namePrefix: Self.names) {
            try ZooKeeperLockStore(url: url)
        }
        try await ModelRun(commands: 15, tolerance: .seconds(600)).check(
            subject,
            seeds: block * Self.seeds..<(block + 1) * Self.seeds
        )
    }
}
