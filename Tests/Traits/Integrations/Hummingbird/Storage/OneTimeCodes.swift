// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastHummingbird
import Hummingbird

extension HoldfastPersistDriver {
    /// Returns whether the key had no value.
    func create(_ key: String, code: Int) async throws -> Bool {
        do { try await self.create(key: key, value: code) } catch is PersistError { return false }
        return true
    }

    func take(_ key: String) async throws -> Int? { try await self.take(key: key) }
}
#endif
