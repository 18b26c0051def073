// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTesting

/// The state of one ``ModelRun``.
struct ModelSession {
    /// A command that is sent to the store and applied to the model.
    enum Command {
        case acquire(LockRequest)
        case renew([Renewal])
        case release(GrantKey)
        case withdraw(GrantKey)
        case convert(Conversion)
        case waits(LockRequest)
        case revoke(Resource)
        case forceRelease(Resource)
        case status(Resource)
        case pass(Duration)
    }

    private static let long: Duration = .seconds(3600)
    /// The interval at which the model ends expired leases.
    private static let step: Duration = .milliseconds(50)

    private let options: ModelRun
    private let bench: ContractBench
    private let seed: UInt64
    private let resources: [Resource]
    private let modes: [LockMode]
    private var generator: SeededGenerator
    private var model = LockTable()
    private var now: Timestamp = .zero
    private var signals: [StoreSignal] = []
    private var requests: [(request: LockRequest, client: ContractBench.Client)] = []
    private var tokens: [(resource: Resource, model: FencingToken, store: FencingToken)] = []
    private var withdrawn: Set<RequestID> = []
    private var log: [String] = []

    init(_ options: ModelRun, in bench: ContractBench, seed: UInt64, prefix: String) throws {
        self.options = options
        self.bench = bench
        self.seed = seed
        self.resources = [try bench.resource(prefix + "x"), try bench.resource(prefix + "y")]
        var generator = SeededGenerator(seed: seed)
        let known = bench.a.store.capabilities.modes
        let all: [LockMode] = [.exclusive, .exclusive, .shared, .shared, .update]
        // Permits and other modes must not share a resource, and all permits of a resource must use the same count.
        let permits = [LockMode.permit(of: 2)]
        let usesPermits = known.contains(.permit) && generator.chance(0.2)
        self.modes = usesPermits ? permits : all.filter { known.contains($0.kind) }
        self.generator = generator
    }

    /// Gives a change by an operator the time to reach the holders.
    ///
    /// A store may tell them by a signal, which comes before the reply to their next read.
    private func awaitSignals(of resource: Resource) async throws {
        for client in [self.bench.a, self.bench.b] { _ = try await client.store.status(of: resource) }
    }

    mutating func run() async throws {
        for _ in 0..<self.options.commands {
            let command = self.draw()
            self.log.append(Self.describe(command))
            try await self.apply(command)
            // Real time passes for the store. The model's clock is advanced slightly, so that arrivals are ordered.
            self.now = self.now.advanced(by: .microseconds(1))
        }
        try await self.compareSignals()
        for resource in self.resources { _ = try await self.bench.a.store.forceRelease(resource) }
        for (request, client) in self.requests { _ = try await client.store.withdraw(request.key) }
        for resource in self.resources {
            let status = try await self.bench.a.store.status(of: resource)
            // A lock delay can remain after the forced release, but no holders or waiters.
            try self.equal(status.holders.count + status.waiters.count, to: 0, as: "left at the end")
        }
    }

    // MARK: - Drawing commands

    private mutating func draw() -> Command {
        guard let known = self.requests.randomElement(using: &self.generator) else {
            return .acquire(self.newRequest())
        }
        let resource = self.resources[Int.random(in: 0..<2, using: &self.generator)]
        switch Int.random(in: 0..<100, using: &self.generator) {
        case ..<34: return .acquire(self.newRequest())
        case ..<48: return .acquire(known.request)
        case ..<58: return .renew(self.renewals())
        case ..<74: return .release(known.request.key)
        case ..<80: return .withdraw(known.request.key)
        case ..<84: return .status(resource)
        case ..<87: return .revoke(resource)
        case ..<90: return .forceRelease(resource)
        case ..<95 where self.bench.a.store.capabilities.converts:
            let mode = self.modes.randomElement(using: &self.generator) ?? .exclusive
            let waits = self.generator.chance(0.6)
            return .convert(Conversion(known.request.key, to: mode, contention: waits ? .queue : .fail))
        case ..<97 where self.bench.a.store.capabilities.showsWaits: return .waits(known.request)
        default:
            return self.options.passesTime
                ? .pass(self.bench.subject.shortLease * (self.isTied ? 1.4 : 2)) : .release(known.request.key)
        }
    }

    private mutating func newRequest() -> LockRequest {
        let abilities = self.bench.a.store.capabilities
        let client = self.generator.chance(0.5) ? self.bench.a : self.bench.b
        let waits = abilities.queues && self.generator.chance(0.8)
        let outer = self.generator.chance(0.3) ? self.requests.randomElement(using: &self.generator) : nil
        var request = self.bench.request(
            self.resources[Int.random(in: 0..<2, using: &self.generator)],
            by: client,
            mode: self.modes.randomElement(using: &self.generator) ?? .exclusive,
            lease: self.duration()
        )
        request.contention = waits ? .queue : .fail
        if waits, self.generator.chance(0.2) { request.waitLimit = self.duration() }
        request.claimTimeout = min(self.duration(), request.lease)
        if abilities.delaysAfterLoss, self.generator.chance(0.1) { request.lockDelay = .seconds(60) }
        if self.generator.chance(0.2), abilities.prioritizes { request.priority = 50 }
        // In a store without hand-over, all requests can be overtaken.
        if self.generator.chance(0.15) && abilities.barges || !abilities.handsOver { request.fairness = .barging }
        if let outer { request.nest(in: outer.request) }
        self.requests.append((request, client))
        return request
    }

    /// Returns a duration that ends with the next step of time, or one that never ends during the run.
    private mutating func duration() -> Duration {
        self.options.passesTime && self.generator.chance(0.4) ? self.bench.subject.shortLease : Self.long
    }

    private mutating func renewals() -> [Renewal] {
        (0..<Int.random(in: 1...3, using: &self.generator)).compactMap { _ in
            self.requests.randomElement(using: &self.generator).map { Renewal(key: $0.request.key, lease: Self.long) }
        }
    }

    // MARK: - Applying them

    private mutating func apply(_ command: Command) async throws {
        switch command {
        case .acquire(let request):
            let found = try await self.client(of: request.key).acquire(request)
            let expected = try self.model.acquire(request, at: self.now, signals: &self.signals)
            try self.compare(found, with: expected, of: request.resource)
        case .renew(let renewals):
            let found = try await self.renew(renewals)
            try self.equal(
                found,
                to: renewals.map { self.model.renew($0, at: self.now, signals: &self.signals) },
                as: "renew"
            )
        case .release(let key):
            let found = try await self.client(of: key).release(key)
            try self.equal(found, to: self.model.release(key, at: self.now, signals: &self.signals), as: "release")
        case .withdraw(let key):
            let found = try await self.client(of: key).withdraw(key)
            self.withdrawn.insert(key.id)
            try self.equal(found, to: self.model.withdraw(key, at: self.now, signals: &self.signals), as: "withdraw")
        case .convert(let conversion):
            let found = try await self.client(of: conversion.key).convert(conversion)
            let expected = self.model.convert(conversion, at: self.now, signals: &self.signals)
            try self.compare(found, with: expected, of: conversion.key.resource)
        case .waits(let request):
            try await self.compareWaits(request)
        case .revoke(let resource):
            let found = try await self.bench.b.store.revoke(resource)
            try self.compare(
                found.asked,
                with: self.model.revoke(resource, at: self.now, signals: &self.signals),
                as: "revoke"
            )
            try await self.awaitSignals(of: resource)
        case .forceRelease(let resource):
            let found = try await self.bench.b.store.forceRelease(resource)
            let expected = self.model.forceRelease(resource, at: self.now, signals: &self.signals)
            try self.compare(found, with: expected, as: "forceRelease")
            // A store may notice only with the next renewal that a grant was removed.
            let removed = Set(expected.compactMap(\.reference))
            for (request, client) in self.requests where removed.contains(request.id.reference) {
                _ = try await client.store.renew([Renewal(key: request.key, lease: request.lease)])
            }
        case .status(let resource):
            let found = try await self.bench.b.store.status(of: resource)
            try self.compare(found, with: self.model.status(of: resource, at: self.now))
        case .pass(let duration):
            try await self.bench.subject.pass(duration)
            let end = self.now.advanced(by: duration)
            // A store that ends expired leases itself does so on time, and not when it receives the next command.
            while self.isTied, self.now.advanced(by: Self.step) < end {
                self.now = self.now.advanced(by: Self.step)
                self.model.expire(at: self.now, signals: &self.signals)
            }
            self.now = end
        }
    }

    /// Renews all grants in one call, or each by its own client if grants are tied to clients.
    private func renew(_ renewals: [Renewal]) async throws -> [RenewReply] {
        guard self.isTied else { return try await self.bench.a.store.renew(renewals) }
        var replies: [RenewReply] = []
        for renewal in renewals { replies += try await self.client(of: renewal.key).renew([renewal]) }
        return replies
    }

    /// Whether grants are tied to the client that requested them.
    ///
    /// Other clients then do not see all their details.
    private var isTied: Bool { self.bench.a.store.capabilities.sessionLease != nil }

    private func client(of key: GrantKey) -> any LockStore {
        self.requests.first { $0.request.id == key.id }?.client.store ?? self.bench.a.store
    }

    // MARK: - Comparing

    private mutating func compare(_ found: AcquireReply, with expected: AcquireReply, of resource: Resource) throws {
        switch (found, expected) {
        case (.granted(let found), .granted(let expected)): try self.compare(found, with: expected, of: resource)
        case (.finished, .finished): break
        case (.busy(let found), .busy(let expected)): try self.compare(found, with: expected, as: "blockers")
        case (.waiting(let found), .waiting(let expected)):
            try self.equal(found.position, to: expected.position, as: "position")
            try self.compare(found.blockers, with: expected.blockers, as: "blockers")
            if !self.isTied { try self.near(found.checkAfter, to: expected.checkAfter, as: "checkAfter") }
        default: throw self.divergence(in: "acquire", found: "\(found)", expected: "\(expected)")
        }
    }

    private mutating func compare(_ found: ConvertReply, with expected: ConvertReply, of resource: Resource) throws {
        switch (found, expected) {
        case (.converted(let found), .converted(let expected)): try self.compare(found, with: expected, of: resource)
        case (.busy(let found), .busy(let expected)): try self.compare(found, with: expected, as: "blockers")
        case (.waiting(let found), .waiting(let expected)):
            try self.compare(found.blockers, with: expected.blockers, as: "blockers")
            if !self.isTied { try self.near(found.checkAfter, to: expected.checkAfter, as: "checkAfter") }
        case (.lost, .lost): break
        default: throw self.divergence(in: "convert", found: "\(found)", expected: "\(expected)")
        }
    }

    /// Compares tokens by their order, because the numbers differ.
    ///
    /// The order is the same at least within each resource.
    private mutating func compare(
        _ found: FencingToken,
        with expected: FencingToken,
        of resource: Resource
    ) throws {
        let isOneOrder = !self.isTied && self.bench.a.store.capabilities.handsOver
        for pair in self.tokens where pair.resource == resource || isOneOrder {
            guard (pair.model < expected) == (pair.store < found), (pair.model == expected) == (pair.store == found)
            else {
                throw self.divergence(
                    in: "token order",
                    found: "\(found), was \(pair.store)",
                    expected: "\(expected), was \(pair.model)"
                )
            }
        }
        self.tokens.append((resource, expected, found))
    }

    private mutating func compare(_ found: [Holder], with expected: [Holder], as what: String) throws {
        try self.equal(found.map(\.reference), to: expected.map(\.reference), as: what)
        try self.equal(found.map(\.owner), to: expected.map(\.owner), as: what)
        try self.equal(found.map(\.mode), to: expected.map(\.mode), as: what)
        if !self.isTied {
            try self.equal(found.map(\.isAccepting), to: expected.map(\.isAccepting), as: "\(what): accepting")
        }
        for (found, expected) in zip(found, expected) where !self.isTied {
            if let left = found.remaining, let right = expected.remaining {
                try self.near(left, to: right, as: "remaining")
            }
        }
    }

    private mutating func compare(_ found: ResourceStatus, with expected: ResourceStatus) throws {
        try self.compare(found.holders, with: expected.holders, as: "status")
        try self.equal(found.waiters.map(\.reference), to: expected.waiters.map(\.reference), as: "waiters")
        try self.equal(found.waiters.map(\.mode), to: expected.waiters.map(\.mode), as: "waiters")
        try self.equal(found.restingFor == nil, to: expected.restingFor == nil, as: "lock-delayed")
    }

    private mutating func compareWaits(_ request: LockRequest) async throws {
        // A store may know only the waits of owners for which this function has been called.
        for (other, client) in self.requests { _ = try await client.store.waits(of: other.owner, for: other.resource) }
        let found = try await self.client(of: request.key).waits(of: request.owner, for: request.resource)
        let expected = self.model.waits(of: request.owner, at: self.now)
        try self.equal(Set(found.map(\.resource)), to: Set(expected.map(\.resource)), as: "waits")
        for status in found {
            guard let other = expected.first(where: { $0.resource == status.resource }) else { continue }
            try self.compare(status, with: other)
            try self.equal(status.waiters.map(\.holding), to: other.waiters.map(\.holding), as: "holding")
            try self.equal(status.waiters.map(\.fairness), to: other.waiters.map(\.fairness), as: "fairness")
            try self.equal(status.waiters.map(\.priority), to: other.waiters.map(\.priority), as: "priority")
        }
        let graphs = (WaitForGraph(found), WaitForGraph(expected))
        try self.equal(graphs.0.deadlocks.count, to: graphs.1.deadlocks.count, as: "deadlocks")
    }

    /// Compares the relevant signals at the end, because signals can be late or duplicated.
    private func compareSignals() async throws {
        let expected = Set(self.signals.filter(self.matters))
        let own = Set(self.requests.map(\.request.id))
        for signal in expected {
            var attempts = 0
            while !self.bench.a.signals.contains(signal), !self.bench.b.signals.contains(signal) {
                // About 5 s, because signals can be delayed on a busy machine.
                guard attempts < 500 else { throw self.divergence(in: "signals", found: "none", expected: "\(signal)") }
                attempts += 1
                try await self.bench.subject.pass(.milliseconds(10))
            }
        }
        for signal in self.bench.a.signals + self.bench.b.signals
        where self.matters(signal) && !expected.contains(signal) {
            guard let id = Self.request(of: signal), own.contains(id) else { continue }
            throw self.divergence(in: "signals", found: "\(signal)", expected: "none")
        }
    }

    private func matters(_ signal: StoreSignal) -> Bool {
        switch signal {
        case .lost: true
        // A client that withdraws a request may never receive the signal of a grant at the same moment.
        case .granted(let id):
            self.bench.a.store.capabilities.handsOver && (!self.isTied || !self.withdrawn.contains(id))
        // A client that releases a lock may never receive the signal of a revocation at the same moment.
        case .revokeRequested: !self.isTied
        // The requests of the model do not accept hand-overs without a claim.
        case .handedOver: true
        case .check, .interrupted, .doubted, .serverReplaced: false
        }
    }

    private static func request(of signal: StoreSignal) -> RequestID? {
        switch signal {
        case .granted(let id), .handedOver(let id, _, since: _), .lost(let id, _), .revokeRequested(let id),
            .check(let id, after: _):
            id
        case .interrupted, .doubted, .serverReplaced: nil
        }
    }

    private func near(_ found: Duration, to expected: Duration, as what: String) throws {
        let difference = found > expected ? found - expected : expected - found
        if difference > self.options.tolerance {
            throw self.divergence(in: what, found: "\(found)", expected: "\(expected)")
        }
    }

    private func equal<Value: Equatable>(_ found: Value, to expected: Value, as what: String) throws {
        if found != expected { throw self.divergence(in: what, found: "\(found)", expected: "\(expected)") }
    }

    private func divergence(in what: String, found: String, expected: String) -> ModelRun.Divergence {
        let commands = self.log.enumerated().map { "  \($0.offset): \($0.element)" }.joined(separator: "\n")
        return ModelRun.Divergence(
            description: "seed \(self.seed), \(what): expected \(expected), found \(found), after\n\(commands)"
        )
    }

    private static func describe(_ command: Command) -> String {
        switch command {
        case .acquire(let request):
            "acquire \(request.id) \(request.resource) \(request.mode) \(request.contention) lease \(request.lease)"
                + " limit \(request.waitLimit.map { "\($0)" } ?? "-") claim timeout \(request.claimTimeout)"
                + " delay \(request.lockDelay) priority \(request.priority)"
        case .renew(let renewals): "renew \(renewals.map(\.key.id))"
        case .release(let key): "release \(key.id)"
        case .withdraw(let key): "withdraw \(key.id)"
        case .convert(let conversion): "convert \(conversion.key.id) \(conversion.mode) \(conversion.contention)"
        case .waits(let request): "waits \(request.id)"
        case .revoke(let resource): "revoke \(resource)"
        case .forceRelease(let resource): "forceRelease \(resource)"
        case .status(let resource): "status \(resource)"
        case .pass(let duration): "pass \(duration)"
        }
    }
}
