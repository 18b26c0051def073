// SPDX-License-Identifier: Apache-2.0

#if HTTPClient
import HoldfastSystem
import AsyncHTTPClient
import HTTPTypes
import HoldfastCache
import HoldfastWeb
import NIOCore
import NIOHTTP1

/// Finds the response to one request, in the cache or at the server.
struct ClientLookup {
    typealias Answer = (response: HTTPClientResponse, status: CacheStatus)

    /// How often a request reads the cache: again for its variant, for a younger response, and after a cancelled load.
    private static let attempts = 4

    var fetch: ClientFetch
    let store: ResponseStore
    /// The caller's time limit for a request.
    let timeout: TimeAmount

    private var request: CacheableClientRequest { self.fetch.request }
    private var fields: HTTPFields { self.request.head.headerFields }
    private var now: Date { self.fetch.configuration.now() }

    /// Returns the response.
    mutating func answer() async throws -> Answer {
        try Task.checkCancellation()
        let neverLoads = self.request.isConditional || self.request.directives.onlyIfCached
        let stored = await self.stored(readsTier: neverLoads)
        if let response = stored?.response, self.request.accepts(response, at: self.now),
            let answer = self.hit(response)
        {
            return answer
        }
        if self.request.directives.onlyIfCached {
            return (HTTPClientResponse(status: .gatewayTimeout), .forwarded(.miss))
        }
        if neverLoads {
            // The caller may get a newer response, after which the stored one must not return.
            if let stored, self.request.limitsAge, self.request.mayShare(stored.response) {
                try? await self.store.remove(stored.key)
            }
            self.restartTimeout()
            return try await self.sendAlone(validating: nil)
        }

        let start = self.now
        var key = self.request.key
        var present: StoredResponse?
        for _ in 0..<Self.attempts {
            let load = ClientLoad(for: self.fetch)
            let entry: CachedResponse
            let readResult = await load.read(key, in: self.store)
            if !self.hasWaitedForServer(until: readResult, key: key) { self.restartTimeout() }
            switch readResult {
            case .send(let context):
                return try await self.send(for: load, validating: context.stale?.value.response ?? present)
            case .entry(.success(let found)): entry = found
            case .entry(.failure(let error)):
                if (error as? CacheError)?.code == .notRunning { throw error }
                entry = CachedResponse(.failed(error))
            }
            try Task.checkCancellation()
            if case .failed(is CancellationError) = entry.content { continue }
            guard let response = entry.response else { break }
            if !response.fits(self.fields), key == self.request.key {
                key = response.key(of: self.fields, at: key)
                continue
            }
            // The cache returns an entry that has expired only during a refresh or after an error.
            let wasFresh = response.lifetime ?? 0 > response.initialAge
            let grace = max(response.staleWhileRevalidate, wasFresh ? response.staleIfError : 0)
            if self.request.accepts(response, at: self.now, grace: grace), let answer = self.hit(response) {
                return response.received > start ? (answer.response, .forwarded(.miss, isCollapsed: true)) : answer
            }
            let isReplaced = present == nil && self.request.limitsAge && self.request.mayShare(response)
            present = response
            guard isReplaced else { break }
            // The memory of this process is cleared even if the tier cannot be reached.
            try? await self.store.remove(key)
            self.restartTimeout()
        }
        return try await self.sendAlone(validating: present)
    }

    /// Gives the caller's own request the whole timeout, as it has without the cache.
    private mutating func restartTimeout() { self.fetch.deadline = .now() + self.timeout }

    /// Returns whether the caller has waited for another caller's request, to which the server has not responded.
    private func hasWaitedForServer(until readResult: ClientLoad.ReadResult, key: String) -> Bool {
        guard case .entry(let entry) = readResult else { return false }
        if case .failed(let reason as ClientLoad.NoResponse)? = try? entry.get().content {
            return reason.isServerSilent
        }
        let isSpent = (self.fetch.deadline - .now()).nanoseconds <= self.timeout.nanoseconds / 10
        return isSpent && self.store.memory.isCallingLoader(for: key)
    }

    // MARK: - From the cache

    /// Returns the fresh response for the request's variant.
    private func stored(readsTier: Bool) async -> (response: StoredResponse, key: String)? {
        func read(_ key: String) async -> (response: StoredResponse, key: String)? {
            (readsTier ? try? await self.store.get(key) : self.store.cached(key))?.response.map { ($0, key) }
        }
        guard let first = await read(self.request.key) else { return nil }
        return first.response.fits(self.fields) ? first : await read(first.response.key(of: self.fields, at: first.key))
    }

    /// Applies the conditions and the range of the request to a stored response; `nil` if only the server can.
    private func hit(_ stored: StoredResponse) -> Answer? {
        let now = self.now
        var response = stored.aged(at: now)
        if self.request.isConditional, response.status != 200 { return nil }
        if Validators.isNotModified(response.fields, for: self.fields) {
            (response.status, response.body) = (304, ByteBuffer())
            for name in [HTTPField.Name.contentLength, .contentEncoding, .transferEncoding] {
                response.fields[name] = nil
            }
        } else if let range = self.fields[.range] {
            guard let part = response.part(range) else { return nil }
            response = part
        } else if self.request.isConditional, Validators.request(for: response.fields).isEmpty {
            return nil
        }
        return (HTTPClientResponse(response, to: self.request.original), .hit(lifetime: stored.remaining(at: now)))
    }

    // MARK: - From the server

    /// Sends the request, and lets a load store the response.
    private func send(for load: ClientLoad, validating present: StoredResponse?) async throws -> Answer {
        let (result, decision) = await self.fetch.send(validating: present)
        if case .record = decision, var response = try? result.get() {
            load.report(.decision(decision))
            response.body = .stream(RecordedBody(response.body, for: load, limit: self.fetch.configuration.maximumBody))
            return (response, .forwarded(.miss, isStored: true))
        }
        // After a cancellation, one of the waiting callers sends the request for the others.
        if !Task.isCancelled { load.report(.decision(decision)) }
        await load.awaitEnd()
        switch decision {
        case .renew: return (try result.get(), .forwarded(.stale, isStored: true))
        case .serveStale(let stale): return (try result.get(), .hit(lifetime: stale.remaining(at: self.now)))
        default: return (try result.get(), .forwarded(.miss))
        }
    }

    /// Sends the request without storing the response.
    private func sendAlone(validating present: StoredResponse?) async throws -> Answer {
        let (result, decision) = await self.fetch.send(validating: present)
        guard case .serveStale(let stale) = decision else { return (try result.get(), .forwarded(.bypass)) }
        return (try result.get(), .hit(lifetime: stale.remaining(at: self.now)))
    }
}
#endif
