// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// The working memory of a C library for one call at a time.
protocol CompressionContext: Sendable {
    /// Whether the memory is too large to be kept for the next call.
    var isLarge: Bool { get }
}

/// Keeps contexts for the next calls, because they take more time to create than a small value to compress.
///
/// The lock is held only to take a context or to put it back. A call that finds none creates one, so no call waits for
/// another.
final class ContextPool<Context: CompressionContext>: Sendable {
    /// The most contexts that are kept.
    private let capacity = 16
    private let idle = Mutex<[Context]>([])
    private let create: @Sendable () throws -> Context

    /// Creates a pool without contexts.
    ///
    /// - Parameter create: Creates a context.
    init(create: @escaping @Sendable () throws -> Context) { self.create = create }

    /// Calls a function with a context that no other thread uses.
    ///
    /// After an error the context is not used again: LZ4 1.9.4, for example, retains the rest of a damaged frame when
    /// it is reset, and then refuses the next frame that states no size.
    ///
    /// - Parameter body: The function.
    /// - Returns: What `body` returns.
    /// - Throws: What `body` throws, and the error of a context that cannot be created.
    func withContext<Result>(_ body: (Context) throws -> Result) throws -> Result {
        let context = try self.idle.withLock { $0.popLast() } ?? self.create()
        let result = try body(context)
        if !context.isLarge {
            self.idle.withLock { if $0.count < self.capacity { $0.append(context) } }
        }
        return result
    }
}
