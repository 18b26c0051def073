// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastCache
import HoldfastHTTP
import HoldfastHummingbird
import Hummingbird

@testable import HoldfastWeb

/// One-time codes in a driver of some version.
protocol CodeStore: Sendable {
    /// Returns whether the key had no value.
    func create(_ key: String, code: Int) async throws -> Bool
    func take(_ key: String) async throws -> Int?
}

extension HoldfastPersistDriver: CodeStore {
    func create(_ key: String, code: Int) async throws -> Bool {
        do { try await self.create(key: key, value: code) } catch is PersistError { return false }
        return true
    }

    func take(_ key: String) async throws -> Int? { try await self.take(key: key) }
}

/// The driver of Holdfast 0.5.0, for hashed names.
struct ReleasedDriver: CodeStore {
    private let storage: ReleasedStorage

    init(_ tier: any CacheTier) { self.storage = ReleasedStorage(tier: tier, namespace: "persist") }

    func json(of key: String) async throws -> String? { self.json(in: try await self.read(key)) }

    func create(_ key: String, code: Int) async throws -> Bool {
        while case let slot = try await self.read(key), self.json(in: slot) == nil {
            if try await self.write(code, over: slot) { return true }
        }
        return false
    }

    func take(_ key: String) async throws -> Int? {
        while case let slot = try await self.read(key), let json = self.json(in: slot) {
            if try await self.write(nil, over: slot) { return Int(json) }
        }
        return nil
    }

    private func read(_ key: String) async throws -> ReleasedStorage.Slot {
        while true {
            if let slot = try await self.storage.read("holdfast:sha256:" + Credentials.digest(of: [key])) {
                return slot
            }
        }
    }

    private func json(in slot: ReleasedStorage.Slot) -> String? {
        guard let envelope = slot.entry.envelope, !envelope.isNotFound, !slot.isInvalidated else { return nil }
        return String(decoding: envelope.payload, as: UTF8.self)
    }

    private func write(_ code: Int?, over slot: ReleasedStorage.Slot) async throws -> Bool {
        var envelope = Envelope(codec: 1)
        envelope.generation = slot.generation
        envelope.payload = Array((code.map(String.init) ?? "").utf8)[...]
        envelope.isNotFound = code == nil
        envelope.entityTag = ([0] + slot.ancestors).map(String.init).joined(separator: " ")
        envelope.form = PackedForm(schema: 1, decodedSize: envelope.payload.count)
        return try await self.storage.write(envelope, over: slot, keptFor: .seconds(3600))
    }
}
#endif
