// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastCache
import HoldfastWeb

/// Connects a load of the cache with the task of the request that started it.
///
/// The cache calls loaders in tasks of its service. The handler must be called in the task of the request, because it
/// needs the task-local values, and Hummingbird lets a middleware call it only until the middleware returns. The loader
/// therefore asks that task for a response and waits for it:
///
/// 1. The request calls ``read(_:in:options:)`` in a child task, and iterates over ``questions``.
/// 2. If the cache calls the loader, the loader sends its load to ``questions`` and waits for a response.
/// 3. The request calls the handler, and passes the response to ``Question/answer(_:)``.
/// 4. The cache stores the response, and `read` returns.
///
/// ``questions`` ends when the cache releases the loader. The request then knows that no load needs its response,
/// because the cache had one or another request creates it.
struct RenderExchange: Sendable {
    typealias Load = LoadContext<CachedResponse>
    typealias Answer = Result<CachedResponse, any Error>

    /// A load that waits for a response.
    struct Question: Sendable {
        let load: Load
        fileprivate let reply: AsyncStream<Answer>.Continuation

        /// Passes a response to the load.
        func answer(_ answer: Answer) { self.reply.yield(answer) }
    }

    /// The loads that need a response from this request; empty if the cache gets the response elsewhere.
    let questions: AsyncStream<Question>
    private let asking: AsyncStream<Question>.Continuation
    private let background: (@Sendable (Load) async -> Answer)?

    /// Creates an exchange for one read of the cache.
    ///
    /// - Parameter background: Answers the loads that can outlast the request, or `nil` if the request must wait for
    ///   them.
    init(background: (@Sendable (Load) async -> Answer)?) {
        (self.questions, self.asking) = AsyncStream.makeStream()
        self.background = background
    }

    /// Reads an entry from the cache, and loads it with a response of this request if necessary.
    ///
    /// - Parameters:
    ///   - key: The key of the response.
    ///   - store: The cache.
    ///   - options: The options of the entry.
    /// - Returns: The entry, or the error of the cache or the loader.
    func read(_ key: String, in store: ResponseStore, options: CacheOptions) async -> Answer {
        defer { if self.background != nil { self.asking.finish() } }
        // A local variable, because the child task keeps everything that it captured until the request ends.
        let asking = LoaderStream(self.asking)
        return await store.entry(of: key, options: options) { [background = self.background] load in
            let canOutlast = load.isBackground || options.softTimeout != nil && load.stale != nil
            let (answers, reply) = AsyncStream<Answer>.makeStream()
            if background == nil || !canOutlast,
                case .enqueued = asking.continuation.yield(Question(load: load, reply: reply))
            {
                for await answer in answers { return try answer.get() }
            } else if let background {
                return try await background(load).get()
            }
            // The request or the load was cancelled.
            throw CancellationError()
        }
    }
}
#endif
