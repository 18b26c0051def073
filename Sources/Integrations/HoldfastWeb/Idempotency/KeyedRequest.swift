// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
import HTTPTypes
import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastHTTP
import NIOCore
import Synchronization

/// Handles one request with an idempotency key: takes its locks, records its beginning, runs it, and stores its response.
final class KeyedRequest<Exchange: WebExchange>: Sendable {
    typealias Response = Exchange.Response

    private struct Lock {
        let resource: Resource
        var mode = LockMode.exclusive
    }

    private let exchange: Exchange
    private let record: IdempotencyRecord
    private let requests: LockedRequests
    private let hasLocked = Atomic(false)

    private var options: IdempotencyOptions { self.record.options }

    init(_ exchange: Exchange, record: IdempotencyRecord, locks: LockService) {
        let busy = Rejection.busy(.conflict, message: "a request with this Idempotency-Key is being handled")
        self.exchange = exchange
        self.record = record
        self.requests = LockedRequests(locks: locks, busy: busy)
    }

    func respond() async throws -> Response {
        do {
            return try await RecordedWork.$isRunning.withValue(true) {
                try await self.respond(under: self.locks[...], holding: [])
            }
        } catch  where !self.hasLocked.load(ordering: .relaxed) {
            // A stored response needs no lock, which a process that has died can still hold.
            guard let response: Response = try await self.record.replay() else { throw error }
            return response
        }
    }

    /// The lock of the key for this driver, and those that exclude earlier versions.
    private var locks: [Lock] {
        var locks = [Lock(resource: self.record.hashed.resource)]
        if let driver = self.record.store as? ValueStore,
            self.requests.locks.capabilities.modes.contains(.shared)
        {
            let own = Credentials.digest(of: [driver.name, self.record.hashed.key, "driver"])
            locks = [
                Lock(resource: Resource(escaping: "idempotency/\(own)")),
                Lock(resource: locks[0].resource, mode: .shared),
            ]
        }
        if self.options.usesPlainNames, let plain = self.record.plain { locks.append(Lock(resource: plain.resource)) }
        return locks
    }

    private func respond(under locks: ArraySlice<Lock>, holding leases: [Lease]) async throws -> Response {
        guard let lock = locks.first else { return try await self.respond(holding: leases) }
        let options = LockOptions(waitLimit: .zero, lease: self.options.lease, label: "idempotency key")
        return try await self.requests.respond(under: lock.resource, mode: lock.mode, options: options) { lease in
            try await self.respond(under: locks.dropFirst(), holding: leases + [lease])
        }
    }

    private func respond(holding leases: [Lease]) async throws -> Response {
        if !self.options.usesPlainNames, let plain = self.record.plain?.resource {
            // An earlier version may be handling the request. Acquiring its lock would show the name to operators.
            guard try await self.requests.locks.status(of: plain).holders.isEmpty else { throw self.requests.busy }
        }
        self.hasLocked.store(true, ordering: .relaxed)
        switch try await self.record.begin() as IdempotencyRecord.State<Response> {
        case .handled(let response): return response
        case .open(let place):
            return try await self.run(offering: RequestCompletion(of: self.record, at: place, under: leases))
        }
    }

    private func run(offering completion: RequestCompletion) async throws -> Response {
        let ending = await Self.ending { try await self.exchange.handle(with: .open(completion)) }
        if completion.isSent {
            let answer = await self.requests.locks.runUncancelled {
                await Self.ending { try await completion.response(after: ending) }
            }
            guard let answer else { throw Rejection.unavailable("the service has stopped") }
            return try answer.get()
        }
        if let kept = completion.responseInMemory {
            let returned = try ending.get()
            if let other = await self.save(kept.head, body: kept.buffer) { return other }
            return try await kept.response(preferring: returned)
        }
        return try await self.keep(self.response(for: ending))
    }

    private static func ending(of work: () async throws -> Response) async -> Result<Response, any Error> {
        do { return .success(try await work()) } catch { return .failure(error) }
    }

    /// Converts a final error into its response.
    ///
    /// Other errors of Holdfast may follow the effect, and ask for no repeat.
    private func response(for ending: Result<Response, any Error>) async throws -> Response {
        do { return try ending.get() } catch {
            if let response = try await self.exchange.response(for: error, if: self.options.isFinal) { return response }
            switch error {
            case var error as CacheError:
                error.followsEffect = true
                throw error
            case var error as LockError:
                error.followsEffect = true
                throw error
            default: throw error
            }
        }
    }

    /// Stores a response for repeated requests if it is final.
    private func keep(_ response: Response) async throws -> Response {
        guard self.options.isFinal(response.head.status) else { return response }
        var response = response
        let body: ByteBuffer?
        do { body = try await response.collectBody(upTo: self.options.maximumResponse) } catch {
            // The handler has had its effect, whatever becomes of its body.
            _ = await self.save(response.head, body: nil)
            throw error
        }
        return await self.save(response.head, body: body) ?? response
    }

    /// Stores a response even if the request is cancelled, and returns the one that the store has instead.
    private func save(_ head: HTTPResponse, body: ByteBuffer?) async -> Response? {
        await self.requests.locks.runUncancelled { () -> Response? in await self.record.save(head, body: body) } ?? nil
    }
}
#endif
