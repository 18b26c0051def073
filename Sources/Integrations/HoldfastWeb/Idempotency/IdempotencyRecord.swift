// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
import HTTPTypes
import HoldfastCache
import HoldfastCore
import Logging

/// What the store has for one idempotency key of one client.
struct IdempotencyRecord: Sendable {
    /// A key in the store, and the fingerprint of the request in the form that belongs to it.
    struct Name: Sendable {
        let key: String
        let fingerprint: RequestFingerprint

        /// The resource that stands for the key, whatever the driver is.
        var resource: Resource { Resource(escaping: "idempotency/\(self.key)") }
    }

    enum State<Response: WebResponse> {
        case handled(Response)
        /// No response; with a ``ValueStore``, the entry that it will replace.
        case open(Reservation?)
    }

    /// How long the record that a request has begun stays, unless its response replaces it.
    private static let reservation: Duration = .seconds(60)

    let hashed: Name
    /// The name that earlier versions use, or `nil` if it is too long for the store.
    let plain: Name?
    let store: any ResponseStorage
    let options: IdempotencyOptions
    let logger: Logger

    /// The name of a new response.
    var name: Name { self.names[0] }

    private var names: [Name] {
        (self.options.keepsPlainNames ? [self.plain, self.hashed] : [self.hashed, self.plain]).compactMap(\.self)
    }

    /// Returns the stored response to an earlier request, or `nil` if there is none.
    func replay<Response: WebResponse>() async throws -> Response? {
        let state: State<Response> = try await self.read(begins: false)
        return if case .handled(let response) = state { response } else { nil }
    }

    /// Returns the stored response; `nil` also while the store is unavailable.
    func replayIfAvailable<Response: WebResponse>() async throws -> Response? {
        do {
            return try await self.replay()
        } catch let failure as Rejection where failure.httpStatus == .serviceUnavailable {
            return nil
        }
    }

    /// Records that the request has begun, unless it was handled.
    ///
    /// So a store that takes no write refuses the request.
    func begin<Response>() async throws -> State<Response> { try await self.read(begins: true) }

    /// Makes a call of the store, and turns its failure into a response that asks for a repeat if that can help.
    func asking<Reply>(_ call: () async throws -> Reply) async throws -> Reply {
        do {
            return try await call()
        } catch  where error is DecodingError || (error as? CacheError)?.code == .undecodable {
            self.logger.error("the response to an Idempotency-Key cannot be decoded", metadata: ["error": "\(error)"])
            throw Rejection(.internalServerError, message: "the stored response to this Idempotency-Key cannot be read")
        } catch  where !(error is CancellationError) {
            self.logger.warning("the store of idempotency keys has failed", metadata: ["error": "\(error)"])
            throw Rejection.unavailable("requests cannot be looked up or recorded")
        }
    }

    private func read<Response>(begins: Bool) async throws -> State<Response> {
        let names = self.names
        if let driver = self.store as? ValueStore {
            let time = begins ? Self.reservation : nil
            switch try await self.asking({
                try await driver.findFirst(KeptResponse.self, of: names.map(\.key), reservingFor: time)
            }) {
            case .value(let kept, let index): return .handled(try kept.replay(to: names[index].fingerprint))
            case .vacancy(let reservation): return .open(reservation)
            }
        }
        for name in names {
            let kept = try await self.asking { try await self.store.get(key: name.key, as: KeptResponse.self) }
            if let kept { return .handled(try kept.replay(to: name.fingerprint)) }
        }
        if begins {
            // Under a key of its own, because only `create` keeps the first of two responses.
            try await self.asking {
                try await self.store.set(key: self.hashed.key + "/begun", value: true, expires: Self.reservation)
            }
        }
        return .open(nil)
    }

    /// Stores a response.
    ///
    /// A failure is only logged, because an error would make the client repeat the request.
    ///
    /// - Returns: The response or the error that the store has instead, if any.
    func save<Response: WebResponse>(_ kept: KeptResponse) async -> Result<Response, KeptError>? {
        let end = ContinuousClock.now + min(self.options.storeRetryTime, .seconds(3600))
        do {
            let isNew = try await RecordedWork.pauses.retrying(
                while: { ($0 as? CacheError)?.code != .invalidArgument && .now < end },
                sleep: { try await Task.sleep(for: $0) },
                { try await self.create(kept) }
            )
            // The reply to an earlier attempt was lost, or this process lost the lock and another one handled the
            // request. All clients get the stored response.
            if !isNew { return await self.storedInstead() }
        } catch {
            self.logger.error("response to an Idempotency-Key not stored", metadata: ["error": "\(error)"])
            // A store that would let a repeat begin has room for this, which refuses the repeat.
            _ = try? await self.create(
                KeptResponse(
                    fingerprint: self.name.fingerprint,
                    head: HTTPResponse(status: kept.head.status),
                    body: nil
                )
            )
        }
        return nil
    }

    private func storedInstead<Response: WebResponse>() async -> Result<Response, KeptError>? {
        do { return try await (self.replay() as Response?).map { .success($0) } } catch {
            return (error as? KeptError).map { .failure($0) }
        }
    }

    private func create(_ kept: KeptResponse) async throws -> Bool {
        try await self.store.create(key: self.name.key, value: kept, expires: self.options.keptFor)
    }
}
#endif
