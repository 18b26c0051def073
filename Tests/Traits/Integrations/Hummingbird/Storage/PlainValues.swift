// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastCache

/// Values in a tier under their plain keys, where 0.1 has left them.
struct PlainValues {
    let tier: any CacheTier
    var name = "persist"

    /// Returns the JSON of a value.
    func get(_ key: String) async throws -> String? {
        guard let bytes = try await self.tier.read([key], in: self.name).entries[0].payload else { return nil }
        let envelope = try Envelope(bytes, for: key, in: self.name, limit: 1 << 20)
        return envelope.isNotFound || envelope.form != nil ? nil : String(decoding: envelope.payload, as: UTF8.self)
    }

    func set(_ key: String, json: String) async throws {
        var envelope = Envelope(codec: 1)
        envelope.generation = try await self.tier.read([key], in: self.name).marks.current
        envelope.payload = Array(json.utf8)[...]
        let write = TierWrite(
            key: key,
            payload: envelope.encoded(for: key, in: self.name),
            timeToLive: .seconds(86_400)
        )
        _ = try await self.tier.write([write], in: self.name)
    }

    func remove(_ key: String) async throws {
        _ = try await self.tier.remove([key], in: self.name, keepFor: .seconds(600))
    }
}
#endif
