// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
import HoldfastCache
import HoldfastCore

/// What idempotency keys need beyond a ``ResponseStorage``.
extension ValueStore {
    /// What some keys have.
    enum Finding<Object> {
        /// A value of the key at an index.
        case value(Object, index: Int)
        /// No value; the name that the first key's value would get.
        case vacancy(StoredValue)
    }

    /// Reads keys together, and returns the first value; if there is none, it can reserve the first key for a time.
    func findFirst<Object: Codable & Sendable>(_ type: Object.Type, of keys: [String], reservingFor time: Duration?)
        async throws -> Finding<Object>
    {
        for _ in 0..<Self.maximumAttempts {
            let found = try await self.read(keys).map(self.nameInUse)
            for (index, name) in found.enumerated() {
                if let object = name.value(as: type) { return .value(object, index: index) }
            }
            if let time, try await !found[0].reserve(for: time) { continue }
            return .vacancy(found[0])
        }
        throw CacheError.contention
    }
}
#endif
