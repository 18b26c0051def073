// SPDX-License-Identifier: Apache-2.0

#if HTTPClient
import AsyncHTTPClient
import HTTPTypes
import HoldfastCache
import HoldfastHTTP
import NIOCore
import NIOHTTP1

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

/// Finds the response to one request, in the cache or at the server.
struct ClientLookup {
    typealias Answer = (response: HTTPClientResponse, status: CacheStatus)

    /// How often a request reads the cache: again for its variant, for a younger response, and after a cancelled load.
    private static let attempts = 4

    let fetch: ClientFetch
    let store: ResponseStore

    private var request: CacheableClientRequest { self.fetch.request }
    private var fields: HTTPFields { self.request.head.headerFields }
    private var now: Date { self.fetch.configuration.now() }

    /// Returns the response.
    func answer() async throws -> Answer {
        try Task.checkCancellation()
        let neverLoads = self.request.isConditional || self.request.directives.onlyIfCached
        if let response = await self.fresh(readsTier: neverLoads), let answer = self.hit(response) { return answer }
        if self.request.directives.onlyIfCached {
            return (HTTPClientResponse(status: .gatewayTimeout), .forwarded(.miss))
        }
        guard !neverLoads else { return try await self.sendAlone(validating: nil) }

        let start = self.now
        var key = self.request.key
        var present: StoredResponse?
        for _ in 0..<Self.attempts {
            let load = ClientLoad(for: self.fetch)
            let entry: CachedResponse
            switch await load.read(key, in: self.store) {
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
        }
        return try await self.sendAlone(validating: present)
    }

    // MARK: - From the cache

    /// Returns a fresh response that the request accepts.
    private func fresh(readsTier: Bool) async -> StoredResponse? {
        func read(_ key: String) async -> StoredResponse? {
            readsTier ? try? await self.store.get(key)?.response : self.store.cached(key)?.response
        }
        var response = await read(self.request.key)
        if let first = response, !first.fits(self.fields) {
            response = await read(first.key(of: self.fields, at: self.request.key))
        }
        return response.flatMap { self.request.accepts($0, at: self.now) ? $0 : nil }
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
