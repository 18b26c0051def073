// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || HTTPClient
package import HoldfastCache

extension Freshness {
    /// Returns the options of an entry whose response has this freshness.
    ///
    /// - Parameter defaults: The options that apply if the response does not define a value.
    /// - Returns: The options.
    package func options(from defaults: CacheOptions) -> CacheOptions {
        func duration(_ seconds: Double?) -> Duration? { seconds.map { .milliseconds(Int64(min($0, 1e10) * 1000)) } }
        return defaults.with { options in
            if let remaining = duration(self.remaining) { options.timeToLive = remaining }
            options.staleWhileRevalidate = duration(self.staleWhileRevalidate) ?? defaults.staleWhileRevalidate
            options.staleIfError = duration(self.staleIfError) ?? defaults.staleIfError
            guard options.timeToLive == nil else { return }
            // An entry that never expires is never stale.
            options.staleWhileRevalidate = .zero
            options.staleIfError = .zero
            options.refreshAhead = .never
        }
    }
}

extension StoredResponse {
    /// Sets the age and the lifetimes of the response.
    ///
    /// - Parameters:
    ///   - freshness: The freshness that the headers of the response define.
    ///   - options: The options of the entry.
    package mutating func live(by freshness: Freshness, options: CacheOptions) {
        self.initialAge = freshness.age
        self.lifetime = options.timeToLive.map { freshness.age + $0.seconds }
        self.staleWhileRevalidate = options.staleWhileRevalidate.seconds
        self.staleIfError = options.staleIfError.seconds
    }
}

extension Duration {
    /// The duration in seconds.
    package var seconds: Double {
        Double(self.components.seconds) + Double(self.components.attoseconds) * 1e-18
    }
}
#endif
