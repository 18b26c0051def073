// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
import HoldfastCache

/// The new state of a key of a ``ValueStore``.
struct ValueChange {
    /// The value as JSON, or `nil` to remove it.
    let payload: [UInt8]?
    /// Its time to live, or `nil` for no expiration time.
    let ttl: Duration?
    /// The time for which the store keeps the entry.
    let keptFor: Duration
}

extension ValueChange {
    /// A removal that is not remembered.
    static let discard = ValueChange(payload: nil, ttl: .zero, keptFor: .milliseconds(1))

    init<Object: Codable & Sendable>(to value: Object, expires: Duration?) throws {
        let payload = try JSONCacheCodec<Object>().encode(value)
        guard payload.count <= CacheLimits.largestValue else {
            throw CacheError(
                .invalidArgument,
                "a value must have at most \(CacheLimits.largestValue) bytes, this one has \(payload.count)"
            )
        }
        self.init(payload: payload, expires: expires)
    }

    init(payload: [UInt8], expires: Duration?) {
        let ttl = expires.map { min(max($0, .zero), ValueStore.longestLife) }
        // The tier requires a positive time, so it keeps a value that has already expired for 1 ms. The value is never
        // valid.
        self.init(payload: payload, ttl: ttl, keptFor: max(ttl ?? ValueStore.longestLife, .milliseconds(1)))
    }
}
#endif
