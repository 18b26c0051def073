// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
/// Where responses to idempotency keys are kept: a ``ValueStore``, or a driver of the framework.
package protocol ResponseStorage: Sendable {
    /// Returns the value of a key.
    func get<Object: Codable & Sendable>(key: String, as type: Object.Type) async throws -> Object?
    /// Removes a value, unless another one has replaced it.
    func discard<Object: Codable & Sendable & Equatable>(_ value: Object, for key: String) async throws

    /// Stores a value for a key that has none, and returns whether it had none.
    func create<Object: Codable & Sendable>(key: String, value: Object, expires: Duration?) async throws -> Bool
}

extension ValueStore: ResponseStorage {
    package func get<Object: Codable & Sendable>(key: String, as type: Object.Type) async throws -> Object? {
        try await self.getWithTTL(key: key, as: type)?.object
    }
}
#endif
