// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
import HoldfastSystem
import HTTPTypes
import HoldfastCache
import HoldfastCore
import Logging

/// What the store has for one idempotency key of one client: a response, and the attempt that may have had an effect.
///
/// An attempt is stored before its handler runs, and is withdrawn only when a repeat is known to be safe. So an attempt
/// without a response refuses repeats, however its process has ended.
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
        /// Neither a response nor an attempt.
        case open(Slots?)
    }

    /// Where a ``ValueStore`` keeps the response and the attempt.
    struct Slots {
        let response: ResponseRow
        var attempt: StoredValue
    }

    private struct Attempt: Codable, Sendable, Equatable {
        let idempotencyAttempt: String
    }

    private let attempt = Attempt(idempotencyAttempt: Hex.text(of: UInt64.random(in: .min ... .max)))
    let hashed: Name
    /// The name under which 0.1 has stored the response, or `nil` if it is too long for the store.
    let plain: Name?
    let store: any ResponseStorage
    let options: IdempotencyOptions
    let logger: Logger

    private var names: [Name] { [self.hashed, self.plain].compactMap(\.self) }

    private var attemptKey: String { self.hashed.key + "/attempt" }

    init(hashed: Name, plain: Name?, store: any ResponseStorage, options: IdempotencyOptions, logger: Logger) {
        self.hashed = hashed
        self.plain = plain
        self.store = store
        self.options = options
        self.logger = logger
    }

    /// Returns whether a stored value is a response or an attempt, whichever version has written it.
    static func isRecord(_ json: ArraySlice<UInt8>) -> Bool {
        (try? JSONCacheCodec<KeptResponse>().decode(json)) != nil
            || (try? JSONCacheCodec<Attempt>().decode(json)) != nil
    }

    // MARK: - Reading

    /// Returns the stored response to an earlier request, or `nil` if there is none.
    func replay<Response: WebResponse>() async throws -> Response? {
        if let values = self.store as? ValueStore { return try await self.replay(from: self.read(in: values)) }
        for name in self.names {
            let kept = try await self.asking { try await self.store.get(key: name.key, as: KeptResponse.self) }
            if let kept { return try kept.replay(to: name.fingerprint) }
        }
        return nil
    }

    /// Returns the stored response; `nil` also while the store is unavailable.
    func replayIfAvailable<Response: WebResponse>() async throws -> Response? {
        do {
            return try await self.replay()
        } catch let failure as Rejection where failure.httpStatus == .serviceUnavailable {
            return nil
        }
    }

    /// Looks the key up while the request holds its lock, so that no attempt is in progress.
    ///
    /// - Throws: ``Rejection`` if an attempt has no response; `CacheError` if the store could forget a new one.
    func lookUp<Response>() async throws -> State<Response> {
        guard let values = self.store as? ValueStore else {
            if let response: Response = try await self.replay() { return .handled(response) }
            let earlier = try await self.asking { try await self.store.get(key: self.attemptKey, as: Attempt.self) }
            guard earlier == nil else { throw self.unknownOutcome() }
            return .open(nil)
        }
        let found = try await self.read(in: values)
        if let response: Response = try await self.replay(from: found) { return .handled(response) }
        let attempt = found[found.count - 1]
        guard try await self.asking({ try attempt.requireValue(as: Attempt.self) }) == nil else {
            throw self.unknownOutcome()
        }
        return try await self.asking {
            try await values.storage.counting { try await $0.requireRetention(of: [found[0].slot, attempt.slot]) }
            return .open(Slots(response: try await ResponseRow(found[0]), attempt: attempt))
        }
    }

    /// Reads the names of the response, and then that of the attempt.
    private func read(in values: ValueStore) async throws -> [StoredValue] {
        try await self.asking { try await values.read(self.names.map(\.key) + [self.attemptKey]).map(values.nameInUse) }
    }

    private func replay<Response: WebResponse>(from found: [StoredValue]) async throws -> Response? {
        for (name, value) in zip(self.names, found) {
            let kept = try await self.asking { try value.requireValue(as: KeptResponse.self) }
            if let kept { return try kept.replay(to: name.fingerprint) }
        }
        return nil
    }

    private func unknownOutcome() -> Rejection {
        self.logger.warning("a request was interrupted and may have had its effect, so its repeat is refused")
        return Rejection(
            .conflict,
            message: "the outcome of the request with this Idempotency-Key is unknown, because it was interrupted; "
                + "check whether it took effect, and use a new key to send it again"
        )
    }

    /// Makes a call of the store, and turns its failure into a response that asks for a repeat if that can help.
    func asking<Reply>(_ call: () async throws -> Reply) async throws -> Reply {
        do {
            return try await call()
        } catch  where error is DecodingError || (error as? CacheError)?.code == .undecodable {
            self.logger.error(
                "the response to an Idempotency-Key cannot be decoded",
                metadata: ["error": "\(ErrorText.forLog(error))"]
            )
            throw Rejection(.internalServerError, message: "the stored response to this Idempotency-Key cannot be read")
        } catch let refusal as CacheError where refusal.underlying is UnsafeStore {
            throw refusal
        } catch  where !(error is CancellationError) {
            self.logger.warning(
                "the store of idempotency keys has failed",
                metadata: ["error": "\(ErrorText.forLog(error))"]
            )
            throw Rejection.unavailable("requests cannot be looked up or recorded")
        }
    }

    // MARK: - Writing

    /// Stores the attempt; so a store that takes no write refuses the request.
    func begin(in slots: Slots?) async throws -> Slots? {
        let expires = self.options.keptFor
        // Another request can be first only if this one has lost its lock.
        guard var slots else {
            let isFirst = try await self.asking {
                try await self.store.create(key: self.attemptKey, value: self.attempt, expires: expires)
            }
            guard isFirst else { throw Rejection.keyInUse }
            return nil
        }
        let written = try await self.asking {
            try await slots.attempt.applying(ValueChange(to: self.attempt, expires: expires))
        }
        guard let written else { throw Rejection.keyInUse }
        slots.attempt = written
        return slots
    }

    /// Removes the attempt of this request, so that a repeat runs the handler.
    func withdraw() async throws { try await self.store.discard(self.attempt, for: self.attemptKey) }

    /// Repeats a write that follows the handler, for as long as the request waits for the store.
    func outlastingOutage<Reply>(_ write: () async throws -> Reply) async throws -> Reply {
        let end = ContinuousClock.now + min(self.options.storeRetryTime, .seconds(3600))
        return try await RecordedWork.pauses.retrying(
            while: { ($0 as? CacheError)?.code != .invalidArgument && .now < end },
            sleep: { try await Task.sleep(for: $0) },
            write
        )
    }

    /// Stores a response.
    ///
    /// A failure is only logged, because the client is better off with the response. The attempt refuses its repeats.
    ///
    /// - Returns: The response or the error that the store has instead, if any.
    func save<Response: WebResponse>(_ kept: KeptResponse) async -> Result<Response, KeptError>? {
        do {
            let isNew = try await self.outlastingOutage {
                try await self.store.create(key: self.hashed.key, value: kept, expires: self.options.keptFor)
            }
            // The reply to an earlier write was lost, or a process that ignores attempts has handled the request too.
            if !isNew { return await self.storedInstead() }
        } catch {
            self.logger.error(
                "response to an Idempotency-Key not stored",
                metadata: ["error": "\(ErrorText.forLog(error))"]
            )
        }
        return nil
    }

    private func storedInstead<Response: WebResponse>() async -> Result<Response, KeptError>? {
        do { return try await (self.replay() as Response?).map { .success($0) } } catch {
            return (error as? KeptError).map { .failure($0) }
        }
    }
}
#endif
