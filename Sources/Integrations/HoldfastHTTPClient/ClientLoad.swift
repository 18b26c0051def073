// SPDX-License-Identifier: Apache-2.0

#if HTTPClient
import AsyncHTTPClient
import HoldfastCache
import HoldfastWeb
import NIOCore
import NIOHTTP1

/// The load of an entry, for which the caller that began it sends the request.
///
/// The caller sends the request in its own task and reads the body at its own pace, so that its timeout, its
/// cancellation, its errors and its streams are those of `HTTPClient`. The load keeps other callers waiting meanwhile,
/// and stores what the caller reports. Only a refresh in the background sends the request itself.
struct ClientLoad: Sendable {
    typealias Context = LoadContext<CachedResponse>

    /// What the caller reports: the decision, and after `record` what became of the body.
    enum Report: Sendable {
        case decision(ClientFetch.Decision)
        /// The caller has read the whole body.
        case body(ByteBuffer)
        /// The caller has released the body without reading it.
        case unread(HTTPClientResponse.Body)
        /// The body is too large, or takes too long.
        case excess
        /// The body has failed, or the caller has stopped reading it.
        case incomplete
    }

    /// How a read of the cache ends.
    enum ReadResult: Sendable {
        /// The cache has an entry, or an error.
        case entry(Result<CachedResponse, any Error>)
        /// The caller has to send the request.
        case send(Context)
    }

    /// The reason for a load without a response; the error of a request is for its own caller only.
    struct NoResponse: Error {
        /// Whether the server has not responded, so that the waiting callers would have waited for it too.
        var isServerSilent = false
    }

    private let fetch: ClientFetch
    private let contexts = AsyncStream<Context>.makeStream()
    private let reports = AsyncStream<Report>.makeStream()

    init(for fetch: ClientFetch) { self.fetch = fetch }

    private var configuration: CachedHTTPClientConfiguration { self.fetch.configuration }

    // MARK: - The caller

    /// Reads an entry of the cache, and waits for the load of another caller until the deadline of the request.
    func read(_ key: String, in store: ResponseStore) async -> ReadResult {
        let left = Duration.nanoseconds((self.fetch.deadline - .now()).nanoseconds)
        let time = min(max(left, .milliseconds(1)), CacheLimits.longestLoad)
        let options = store.options.with { options in
            options.hardTimeout = min(time + self.bodyTime + .seconds(1), CacheLimits.longestLoad)
            // Just before its deadline, a caller takes the stale response, which may be allowed to replace the error.
            options.softTimeout = max(time - .milliseconds(50), time * 0.9)
            options.abandonment = .finish
            options.tags.formUnion(self.fetch.request.tags)
        }
        let readResult = await Self.race { () -> ReadResult? in
            try? await Task.sleep(for: time)
            return Task.isCancelled ? nil : .entry(.failure(NoResponse()))
        } against: {
            await Self.race {
                await self.contexts.stream.first { _ in true }.map { ReadResult.send($0) }
            } against: {
                let contexts = LoaderStream(self.contexts.continuation)
                return .entry(await store.entry(of: key, options: options) { try await self.run($0, with: contexts) })
            }
        }
        if case .send(let context)? = readResult { return .send(context) }
        self.reports.continuation.finish()
        return readResult ?? .entry(.failure(CancellationError()))
    }

    /// Tells the load what has happened.
    func report(_ report: Report) { self.reports.continuation.yield(report) }

    /// Waits until the load has ended, so that the next request finds its entry.
    func awaitEnd() async {
        self.reports.continuation.finish()
        _ = await self.withinBodyTime {
            for await _ in self.contexts.stream {}
            return .incomplete
        }
    }

    // MARK: - The loader

    private func run(_ context: Context, with contexts: LoaderStream<Context>) async throws -> CachedResponse {
        guard context.isBackground else {
            contexts.continuation.yield(context)
            guard case .decision(let decision)? = await self.nextReport() else {
                return self.skip(context, because: CancellationError())
            }
            return try await self.apply(decision, to: context) { await self.nextReport() }
        }
        // A caller that does not get the stale response sends its own request.
        guard let present = context.stale?.value.response, self.fetch.request.mayShare(present),
            !self.fetch.request.limitsAge
        else {
            return self.skip(context, because: CancellationError())
        }
        let (result, decision) = await self.fetch.send(validating: present)
        return try await self.apply(decision, to: context) { try? .unread(result.get().body) }
    }

    private func nextReport() async -> Report? { await self.reports.stream.first { _ in true } }

    /// Returns the entry for a decision, and sets the time for which it is stored.
    private func apply(
        _ decision: ClientFetch.Decision,
        to context: Context,
        body: @escaping @Sendable () async -> Report?
    ) async throws -> CachedResponse {
        switch decision {
        case .keep: return self.skip(context, because: NoResponse())
        case .unanswered: return self.skip(context, because: NoResponse(isServerSilent: true))
        // After an error, the cache gives its stale entry to the waiting callers.
        case .serveStale: throw NoResponse()
        case .bypass: return self.bypass(context)
        case .renew(let response): return self.store(response, in: context)
        case .record(var response):
            let targets = response.history.compactMap { CacheURL.address($0.url) }
            context.tags.formUnion(targets.map { Site.tag(of: [$0]) })
            let report = await self.withinBodyTime {
                let report = await body()
                guard case .unread(let body)? = report else { return report ?? .incomplete }
                do {
                    return .body(try await body.collect(upTo: self.configuration.maximumBody))
                } catch {
                    return error is NIOTooManyBytesError ? .excess : .incomplete
                }
            }
            switch report {
            case .body(let bytes): response.complete(with: bytes)
            case .excess: return self.bypass(context)
            default: return self.skip(context, because: CancellationError())
            }
            return self.store(response, in: context)
        }
    }

    private func skip(_ context: Context, because reason: any Error) -> CachedResponse {
        context.skipCaching()
        return CachedResponse(.failed(reason))
    }

    private func bypass(_ context: Context) -> CachedResponse {
        context.markUncacheable(for: self.configuration.uncacheableTime)
        return CachedResponse(.uncacheable)
    }

    private func store(_ response: StoredResponse, in context: Context) -> CachedResponse {
        let remaining = (response.lifetime ?? 0) - response.age(at: self.configuration.now())
        func duration(_ seconds: Double) -> Duration { .milliseconds(Int64(min(max(0, seconds), 1e10) * 1000)) }
        context.options = context.options.with { options in
            options.timeToLive = duration(remaining)
            options.staleWhileRevalidate = duration(response.staleWhileRevalidate + min(0, remaining))
            options.staleIfError = duration(response.staleIfError + min(0, remaining))
            guard !response.conditions.isEmpty else { return }
            // This keeps the response for validation. Its own headers decide whether it replaces an error.
            options.staleIfError = max(options.staleIfError, self.configuration.validationTime)
        }
        return CachedResponse(.response(response))
    }

    // MARK: - Waiting

    private var bodyTime: Duration { min(max(self.configuration.maximumBodyTime, .zero), CacheLimits.longestLoad) }

    private func withinBodyTime(_ work: @escaping @Sendable () async -> Report) async -> Report {
        let report = await Self.race { () -> Report? in
            try? await self.configuration.sleep(self.bodyTime)
            return Task.isCancelled ? nil : .excess
        } against: {
            await work()
        }
        return report ?? .incomplete
    }

    /// Runs two jobs at the same time, returns the first result that is not `nil`, and cancels the other job.
    private static func race<Value: Sendable>(
        _ one: @escaping @Sendable () async -> Value?,
        against other: @escaping @Sendable () async -> Value?
    ) async -> Value? {
        await withTaskGroup(of: Value?.self) { group in
            group.addTask { await one() }
            group.addTask { await other() }
            defer { group.cancelAll() }
            for await case let value? in group { return value }
            return nil
        }
    }
}
#endif
