// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore

/// The contract of `LockStore`, as one test case for each guarantee.
///
/// Use it to test a store.
///
/// ```swift
/// @Test(arguments: StoreContract.cases)
/// func keeps(_ promise: StoreContract.Case) async throws {
///     try await promise.check(StoreContract.Subject(namePrefix: "contract/") { try MyStore(url: url) })
/// }
/// ```
///
/// The contract does not depend on a test framework. A violated guarantee throws a ``Violation``.
public enum StoreContract {
    /// The store under test.
    public struct Subject: Sendable {
        /// Creates another client of the same server.
        ///
        /// The test case runs the client.
        public var makeStore: @Sendable () async throws -> any LockStore
        /// The prefix of all resource names.
        ///
        /// Use a new one for each check, so that checks on the same server are independent.
        public var namePrefix: String
        /// Lets time pass for the store: sleeps, or advances the store's clock.
        public var pass: @Sendable (Duration) async throws -> Void
        /// The shortest lease that is longer than the delays of the test machine.
        ///
        /// It is used for leases that have to expire.
        public var shortLease: Duration
        /// Whether all clients see the same ages of waiting requests.
        ///
        /// This is not the case if a store reads several servers one after the other.
        public var agreesOnAges = true

        /// Creates a description of a store.
        ///
        /// - Parameters:
        ///   - namePrefix: The prefix of all resource names.
        ///   - shortLease: The length of leases that have to expire. A test case waits for about twice as long.
        ///   - pass: Lets time pass. By default it sleeps; replace it if the store has its own clock.
        ///   - makeStore: Creates another client of the same server.
        public init(
            namePrefix: String,
            shortLease: Duration = .milliseconds(400),
            pass: @escaping @Sendable (Duration) async throws -> Void = { try await ContinuousClock().sleep(for: $0) },
            makeStore: @escaping @Sendable () async throws -> any LockStore
        ) {
            self.namePrefix = namePrefix
            self.shortLease = shortLease
            self.pass = pass
            self.makeStore = makeStore
        }
    }

    /// A violation of the contract.
    public struct Violation: Error, CustomStringConvertible {
        /// The values that were expected and found, and the line of the check.
        public let description: String
    }

    /// A test case for one guarantee.
    public struct Case: Sendable, CustomStringConvertible {
        /// The guarantee.
        public let description: String
        private let applies: @Sendable (StoreCapabilities) -> Bool
        private let body: @Sendable (ContractBench) async throws -> Void

        init(
            _ description: String,
            if applies: @escaping @Sendable (StoreCapabilities) -> Bool = { _ in true },
            _ body: @escaping @Sendable (ContractBench) async throws -> Void
        ) {
            self.description = description
            self.applies = applies
            self.body = body
        }

        /// Returns whether a store with the given capabilities gives this guarantee.
        public func applies(to capabilities: StoreCapabilities) -> Bool { self.applies(capabilities) }

        /// Checks the guarantee with two clients of the store.
        ///
        /// Does nothing if the store does not give it.
        ///
        /// - Parameter subject: The store.
        /// - Throws: ``Violation`` when the guarantee is violated, or the errors of the store.
        public func check(_ subject: Subject) async throws {
            let bench = ContractBench(subject, a: try await subject.makeStore(), b: try await subject.makeStore())
            guard self.applies(bench.a.store.capabilities) else { return }
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask { try await bench.a.store.run() }
                group.addTask { try await bench.b.store.run() }
                group.addTask { try await self.body(bench) }
                // The stores run until they are cancelled. The body therefore ends first, unless a store cannot work at
                // all.
                defer { group.cancelAll() }
                try await group.next()
            }
        }
    }

    /// All test cases.
    public static let cases: [Case] =
        grants + queues + hands + ends + renewals + operators + surveys + limits + readers + conversions + barging
        + waits + jobs
}

// Conditions for test cases.
extension StoreContract {
    /// Whether a release makes the next waiter the holder.
    @Sendable static func handsOver(_ abilities: StoreCapabilities) -> Bool { abilities.queues && abilities.handsOver }

    @Sendable static func handsOverAndDelays(_ abilities: StoreCapabilities) -> Bool {
        handsOver(abilities) && abilities.delaysAfterLoss
    }

    /// Whether shared locks are granted in queue order.
    @Sendable static func handsOverToReaders(_ abilities: StoreCapabilities) -> Bool {
        handsOver(abilities) && shares(abilities)
    }

    @Sendable static func queuesAndDelays(_ abilities: StoreCapabilities) -> Bool {
        abilities.queues && abilities.delaysAfterLoss
    }

    @Sendable static func convertsAndRests(_ abilities: StoreCapabilities) -> Bool {
        converts(abilities) && queuesAndDelays(abilities)
    }

    /// Whether grants are independent of the process that requested them.
    ///
    /// Then any client can repeat a request, and all clients see the details of a grant.
    @Sendable static func keepsLeases(_ abilities: StoreCapabilities) -> Bool { abilities.sessionLease == nil }

    @Sendable static func prioritizes(_ abilities: StoreCapabilities) -> Bool {
        abilities.queues && abilities.prioritizes
    }

    @Sendable static func prioritizesReaders(_ abilities: StoreCapabilities) -> Bool {
        shares(abilities) && abilities.prioritizes
    }

    @Sendable static func barges(_ abilities: StoreCapabilities) -> Bool { abilities.queues && abilities.barges }

    @Sendable static func readersBarge(_ abilities: StoreCapabilities) -> Bool { shares(abilities) && abilities.barges }

    @Sendable static func lacksSomething(_ abilities: StoreCapabilities) -> Bool {
        !queuesAndDelays(abilities) || !abilities.prioritizes || !abilities.barges
    }

    @Sendable static func shares(_ abilities: StoreCapabilities) -> Bool {
        abilities.modes.contains(.shared) && abilities.queues
    }

    @Sendable static func givesPermits(_ abilities: StoreCapabilities) -> Bool {
        abilities.modes.contains(.permit) && abilities.queues
    }

    @Sendable static func upgradesAndShowsWaits(_ abilities: StoreCapabilities) -> Bool {
        converts(abilities) && abilities.showsWaits
    }

    @Sendable static func converts(_ abilities: StoreCapabilities) -> Bool {
        shares(abilities) && abilities.modes.contains(.update) && abilities.converts
    }
}
