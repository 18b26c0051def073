// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || HTTPClient
package import HoldfastCache

extension LoadContext<CachedResponse> {
    /// Sets the TTL of a marker that the response must not be stored, and ends the response that was stored before.
    package func markUncacheable(for time: Duration) {
        self.endStaleValue()
        self.options = self.options.with { options in
            options.timeToLive = max(time, .milliseconds(1))
            (options.staleWhileRevalidate, options.staleIfError) = (.zero, .zero)
            options.refreshAhead = .never
        }
    }
}

/// A stream that finishes when the cache releases the loader that has captured this object.
///
/// The cache releases a loader when it needs no load, or after it has stored the entry.
package final class LoaderStream<Element: Sendable>: Sendable {
    package let continuation: AsyncStream<Element>.Continuation

    /// Takes the continuation of a stream.
    package init(_ continuation: AsyncStream<Element>.Continuation) { self.continuation = continuation }

    deinit { self.continuation.finish() }
}
#endif
