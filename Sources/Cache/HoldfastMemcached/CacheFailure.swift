// SPDX-License-Identifier: Apache-2.0

import HoldfastTiers

/// Converts errors of the Memcached client to errors of a cache.
enum CacheFailure {
    /// Returns the error to throw to the caller.
    static func error(_ error: MemcachedError) -> CacheError {
        let code: CacheError.Code =
            switch error.code {
            case .invalidArgument, .valueTooLarge: .invalidArgument
            case .refused, .unreadable: .tierRefused
            default: .tierUnavailable
            }
        return CacheError(code, error.message, underlying: error)
    }

    /// Runs calls of the client and converts their errors.
    static func converted<Value>(_ body: () async throws(MemcachedError) -> Value) async throws(CacheError) -> Value {
        do throws(MemcachedError) { return try await body() } catch { throw Self.error(error) }
    }
}
