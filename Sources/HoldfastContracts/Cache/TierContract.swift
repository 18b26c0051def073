// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
public import HoldfastTiers
import Synchronization

/// The contracts of `CacheTier` and `CacheBus`, as one test case for each guarantee.
///
/// Use them to test a tier or a bus.
///
/// ```swift
/// @Test(arguments: TierContract.cases)
/// func keeps(_ promise: TierContract.Case) async throws {
///     try await promise.check(TierContract.Subject { try MyTier(url: url) })
/// }
/// ```
///
/// The contracts do not depend on a test framework. A violated guarantee throws a ``Violation``.
public enum TierContract {
    /// The tier under test.
    public struct Subject: Sendable {
        /// Creates another client of the same tier.
        public var makeTier: @Sendable () async throws -> any CacheTier
        /// A time to live that is longer than the delays of the test machine.
        ///
        /// Test cases wait for about twice as long.
        public var shortLife: Duration
        /// Lets time pass for the tier: sleeps, or advances the tier's clock.
        public var pass: @Sendable (Duration) async throws -> Void

        /// Creates a description of a tier.
        ///
        /// - Parameters:
        ///   - shortLife: The time to live of entries that have to expire.
        ///   - pass: Lets time pass. By default it sleeps; replace it if the tier has its own clock.
        ///   - makeTier: Creates another client of the same tier.
        public init(
            shortLife: Duration = .milliseconds(500),
            pass: @escaping @Sendable (Duration) async throws -> Void = { try await ContinuousClock().sleep(for: $0) },
            makeTier: @escaping @Sendable () async throws -> any CacheTier
        ) {
            self.shortLife = shortLife
            self.pass = pass
            self.makeTier = makeTier
        }
    }

    /// A violation of the contract.
    public struct Violation: Error, CustomStringConvertible {
        /// The values that were expected and found, and the line of the check.
        public let description: String
    }

    /// A test case for one guarantee of a tier.
    public struct Case: Sendable, CustomStringConvertible {
        /// The guarantee.
        public let description: String
        private let body: @Sendable (TierBench) async throws -> Void

        init(_ description: String, _ body: @escaping @Sendable (TierBench) async throws -> Void) {
            self.description = description
            self.body = body
        }

        /// Checks the guarantee with two clients of the tier in new namespaces.
        ///
        /// - Parameter subject: The tier.
        /// - Throws: ``Violation`` when the guarantee is violated, or the errors of the tier.
        public func check(_ subject: Subject) async throws {
            try await self.body(
                TierBench(subject, a: try await subject.makeTier(), b: try await subject.makeTier())
            )
        }
    }

    /// All test cases for a tier.
    public static let cases: [Case] = versions + races + removals + expiry + names + invalidations + limits

    /// A test case for one guarantee of a bus.
    public struct BusCase: Sendable, CustomStringConvertible {
        /// The guarantee.
        public let description: String
        private let body: @Sendable (BusBench) async throws -> Void

        init(_ description: String, _ body: @escaping @Sendable (BusBench) async throws -> Void) {
            self.description = description
            self.body = body
        }

        /// Checks the guarantee with two clients of the bus.
        ///
        /// No other client must publish messages on it.
        ///
        /// - Parameter makeBus: Creates another client of the bus.
        /// - Throws: ``Violation`` when the guarantee is violated, or the errors of the bus.
        public func check(_ makeBus: () async throws -> any CacheBus) async throws {
            let bench = BusBench(a: try await makeBus(), b: try await makeBus())
            try await withThrowingTaskGroup(of: Bool.self) { group in
                for bus in [bench.a, bench.b] {
                    group.addTask {
                        try await bus.run()
                        return false
                    }
                }
                group.addTask {
                    try await self.body(bench)
                    return true
                }
                defer { group.cancelAll() }
                // The `run()` of a bus without background work returns before the body.
                while try await group.next() == false {}
            }
        }
    }

    /// All test cases for a bus.
    public static let busCases: [BusCase] = messages
}

/// Two clients of one tier and a namespace, with helper functions for test cases.
final class TierBench: Sendable {
    let subject: TierContract.Subject
    let a: any CacheTier
    let b: any CacheTier
    let namespace: String

    init(_ subject: TierContract.Subject, a: any CacheTier, b: any CacheTier, namespace: String? = nil) {
        self.subject = subject
        self.a = a
        self.b = b
        var generator = SystemRandomNumberGenerator()
        self.namespace = namespace ?? "contract-\(Hex.text(of: generator.next()))"
    }

    /// The same namespace with the clients exchanged, to write with the other one.
    var exchanged: TierBench { TierBench(self.subject, a: self.b, b: self.a, namespace: self.namespace) }

    // MARK: - Doing

    /// Writes an entry and returns the reply.
    func put(
        _ key: String,
        text: String,
        ttl: Duration = .seconds(60),
        if condition: TierWrite.Condition = .always,
        token: UInt64 = 0
    ) async throws -> TierWriteReply {
        let write = TierWrite(
            key: key,
            payload: Array(text.utf8),
            timeToLive: ttl,
            condition: condition,
            token: token
        )
        let replies = try await self.a.write([write], in: self.namespace)
        try self.equal(replies.count, to: 1)
        return replies[0]
    }

    /// Writes an entry, which must be accepted.
    @discardableResult
    func write(
        _ key: String,
        text: String,
        ttl: Duration = .seconds(60),
        if condition: TierWrite.Condition = .always,
        token: UInt64 = 0,
        line: Int = #line
    ) async throws -> UInt64 {
        let reply = try await self.put(key, text: text, ttl: ttl, if: condition, token: token)
        guard case .written(let version) = reply else { throw self.broken("written", found: reply, line: line) }
        return version
    }

    /// Reads an entry with the other client.
    ///
    /// The age is left out, because it cannot be predicted.
    func read(_ key: String, by tier: (any CacheTier)? = nil) async throws -> TierEntry {
        let reading = try await (tier ?? self.b).read([key], in: self.namespace)
        try self.equal(reading.entries.count, to: 1)
        return TierEntry(payload: reading.entries[0].payload, version: reading.entries[0].version)
    }

    /// Returns the age of an entry, as reported to the other client.
    func age(of key: String) async throws -> Duration {
        let reading = try await self.b.read([key], in: self.namespace)
        try self.equal(reading.entries.count, to: 1)
        return reading.entries[0].age
    }

    func generations() async throws -> TierMarks { try await self.b.read([], in: self.namespace).marks }

    func remove(_ key: String, keepFor: Duration = .seconds(60)) async throws -> UInt64 {
        let versions = try await self.a.remove([key], in: self.namespace, keepFor: keepFor)
        try self.equal(versions.count, to: 1)
        return versions[0]
    }

    /// Returns all keys, reading page by page.
    func keys(_ prefix: String = "", in namespace: String? = nil) async throws -> [String] {
        var keys: [String] = []
        var cursor: String?
        repeat {
            let page = try await self.b.keys(in: namespace ?? self.namespace, prefix: prefix, after: cursor)
            keys += page.keys
            cursor = page.next
        } while cursor != nil
        return keys
    }

    /// Lets time pass until entries with a short time to live have expired.
    func passShortTTL() async throws { try await self.subject.pass(self.subject.shortLife * 1.5) }

    /// Runs work in concurrent tasks, which use the two clients in turn, and returns the results in order.
    func concurrently<Result: Sendable>(
        _ count: Int,
        work: @escaping @Sendable (_ number: Int, _ client: TierBench) async throws -> Result
    ) async throws -> [Result] {
        let results = Mutex([Result?](repeating: nil, count: count))
        try await withThrowingDiscardingTaskGroup { group in
            for number in 0..<count {
                group.addTask { @Sendable in
                    let result = try await work(number, number % 2 == 0 ? self : self.exchanged)
                    results.withLock { $0[number] = result }
                }
            }
        }
        return results.withLock { $0.compactMap(\.self) }
    }

    // MARK: - Judging

    func equal<Value: Equatable>(_ found: Value, to expected: Value, line: Int = #line) throws {
        if found != expected { throw self.broken("\(expected)", found: found, line: line) }
    }

    func check(_ condition: Bool, message: String, line: Int = #line) throws {
        if !condition { throw TierContract.Violation(description: "\(message) (line \(line))") }
    }

    /// Checks that a call is refused with an error that contains the given text, if any.
    func refuses(_ reason: String?, line: Int = #line, call: () async throws -> Void) async throws {
        do {
            try await call()
        } catch let error as CacheError where error.code == .invalidArgument {
            if let reason {
                try self.check(error.message.contains(reason), message: "\(error) does not name \(reason)", line: line)
            }
            return
        }
        throw TierContract.Violation(description: "the call went through (line \(line))")
    }

    func broken(_ expected: String, found: some Any, line: Int) -> TierContract.Violation {
        TierContract.Violation(description: "expected \(expected), found \(found) (line \(line))")
    }
}
