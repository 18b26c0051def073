// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastTesting
import Synchronization

/// Two clients of one store, with helper functions for test cases.
final class ContractBench: Sendable {
    /// A client: a store, the signals that it has received, and the process of its requests.
    final class Client: Sendable {
        let store: any LockStore
        let process: ProcessIdentity
        private let log: SignalLog
        private let subscription: SignalSubscription

        init(_ store: any LockStore, process: ProcessIdentity) {
            self.store = store
            self.process = process
            let log = SignalLog()
            self.log = log
            self.subscription = store.subscribe { log.append($0) }
        }

        deinit { self.subscription.cancel() }

        var signals: [StoreSignal] { self.log.signals }
    }

    let subject: StoreContract.Subject
    let a: Client
    let b: Client
    private let state: Mutex<(generator: SeededGenerator, serial: UInt64)>

    init(_ subject: StoreContract.Subject, a: any LockStore, b: any LockStore) {
        var system = SystemRandomNumberGenerator()
        self.subject = subject
        self.a = Client(a, process: .current(instance: system.next(), program: "contract-a"))
        self.b = Client(b, process: .current(instance: system.next(), program: "contract-b"))
        self.state = Mutex((SeededGenerator(seed: system.next()), 0))
    }

    // MARK: - Making requests

    /// A lease that is longer than any test case takes on a busy machine, with room for a lock delay.
    var longLease: Duration { min(.seconds(3600), self.a.store.capabilities.maximumLease * 0.8) }

    func resource(_ name: String = "x") throws -> Resource { try Resource(self.subject.namePrefix + name) }

    /// Creates a request with a new owner.
    ///
    /// - Parameters:
    ///   - resource: The resource to lock.
    ///   - client: The client that sends the request.
    ///   - mode: The lock mode.
    ///   - lease: The lease; by default one that is longer than any test case takes.
    ///   - change: Sets the other properties of the request.
    /// - Returns: The request.
    func request(
        _ resource: Resource,
        by client: Client,
        mode: LockMode = .exclusive,
        lease: Duration? = nil,
        change: (inout LockRequest) -> Void = { _ in }
    ) -> LockRequest {
        var request = self.state.withLock { state in
            state.serial += 1
            return LockRequest(
                id: RequestID(using: &state.generator),
                resource: resource,
                mode: mode,
                owner: OwnerID(process: client.process, serial: state.serial, label: "owner \(state.serial)"),
                lease: lease ?? self.longLease,
                claimTimeout: .seconds(300)
            )
        }
        change(&request)
        return request
    }

    /// Sends a request that must be granted at once.
    @discardableResult
    func take(_ request: LockRequest, by client: Client, line: Int = #line) async throws -> FencingToken {
        let reply = try await client.store.acquire(request)
        guard case .granted(let token) = reply else { throw self.broken("granted", found: reply, line: line) }
        return token
    }

    /// Sends a request that must be queued.
    @discardableResult
    func wait(_ request: LockRequest, by client: Client, line: Int = #line) async throws -> AcquireReply.Waiting {
        let reply = try await client.store.acquire(request)
        guard case .waiting(let waiting) = reply else {
            throw self.broken("a position in the queue", found: reply, line: line)
        }
        return waiting
    }

    /// Acquires a resource with a new request.
    func hold(_ resource: Resource, by client: Client, line: Int = #line) async throws -> LockRequest {
        let request = self.request(resource, by: client)
        try await self.take(request, by: client, line: line)
        return request
    }

    /// Queues a new request.
    func enqueue(_ resource: Resource, by client: Client, line: Int = #line) async throws -> LockRequest {
        let request = self.request(resource, by: client)
        try await self.wait(request, by: client, line: line)
        return request
    }

    /// Lets time pass until short leases that were granted before have expired.
    func passShortLease() async throws { try await self.subject.pass(self.subject.shortLease * 1.5) }

    // MARK: - Judging

    func equal<Value: Equatable>(_ found: Value, to expected: Value, line: Int = #line) throws {
        if found != expected { throw self.broken("\(expected)", found: found, line: line) }
    }

    func check(_ condition: Bool, message: String, line: Int = #line) throws {
        if !condition { throw StoreContract.Violation(description: "\(message) (line \(line))") }
    }

    /// Waits until a client has received a matching signal.
    func signal(
        to client: Client,
        _ what: String,
        line: Int = #line,
        where fits: (StoreSignal) -> Bool
    ) async throws {
        // About 30 s. On a busy machine, the last of a hundred clients may wait for a long time.
        for _ in 0..<3000 {
            if client.signals.contains(where: fits) { return }
            try await self.subject.pass(.milliseconds(10))
        }
        throw StoreContract.Violation(description: "no signal \(what), only \(client.signals) (line \(line))")
    }

    /// Waits until a client was notified that a request was granted, or that it can send the request again.
    func granted(_ request: LockRequest, to client: Client, line: Int = #line) async throws {
        guard client.store.capabilities.handsOver else { return try await self.told(request, to: client) }
        try await self.signal(to: client, "granted \(request.id)", line: line) { $0 == .granted(request.id) }
    }

    /// Waits until a client was notified to send a request again, or for a short time.
    ///
    /// A notification that arrives while the request is being sent can be withdrawn.
    private func told(_ request: LockRequest, to client: Client) async throws {
        let count = client.signals.count
        for _ in 0..<20 {
            try await self.subject.pass(.milliseconds(5))
            let news = client.signals.dropFirst(count)
            if news.contains(.check(request.id, after: .zero)) || news.contains(.granted(request.id)) { return }
        }
    }

    /// Checks that a call throws an error with the given code.
    func fails(
        _ code: LockError.Code,
        line: Int = #line,
        call: () async throws -> Void
    ) async throws {
        do {
            try await call()
        } catch let error as LockError where error.code == code {
            return
        }
        throw StoreContract.Violation(description: "the call succeeded instead of throwing \(code) (line \(line))")
    }

    private func broken(_ expected: String, found: some Any, line: Int) -> StoreContract.Violation {
        StoreContract.Violation(description: "expected \(expected), found \(found) (line \(line))")
    }
}

/// The signals that a client has received so far.
final class SignalLog: Sendable {
    private let state = Mutex<[StoreSignal]>([])

    var signals: [StoreSignal] { self.state.withLock { $0 } }

    func append(_ signal: StoreSignal) { self.state.withLock { $0.append(signal) } }
}

extension LockRequest {
    /// Makes this a request of the owner of another one, who holds that lock meanwhile.
    mutating func nest(in outer: LockRequest) {
        self.owner = outer.owner
        self.holding = [outer.id.reference] + outer.holding
    }
}
