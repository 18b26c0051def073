// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedisCache
import HoldfastRedisClient
import HoldfastTiers

/// A write of a shared cache, taken apart into the plain value for the partner and the note for Holdfast.
struct PlainWrite: Sendable {
    /// What the shared cache wrote.
    private let original: TierWrite
    /// The key on the server.
    let key: String
    let id: WriteID
    /// The plain value; `nil` if the key has none from now on.
    private let value: ValueSeal.Closed?
    /// The envelope without the value; empty for a removal.
    private let head: [UInt8]
    private let ttl: Int64
    private let generation: UInt64

    /// Takes a write apart.
    ///
    /// - Throws: `CacheError` with code `invalidArgument` if a plain value cannot carry what the cache stores.
    init(_ write: TierWrite, in namespace: String, tier: PythonCacheTier) throws(CacheError) {
        let envelope: Envelope
        do throws(Envelope.Fault) {
            envelope = try Envelope(
                write.payload,
                for: write.key,
                in: namespace,
                limit: PythonCacheTier.maximumValue
            )
        } catch {
            throw CacheError(.invalidArgument, "a tier for \(tier.partner.name) takes values of shared caches only")
        }
        guard envelope.codec == pythonCodecID else {
            throw CacheError(
                .invalidArgument,
                "the cache \(namespace) is shared with \(tier.partner.name) and needs the codec of its PythonPartner"
            )
        }
        guard envelope.form == nil else {
            throw CacheError(
                .invalidArgument,
                "\(tier.partner.name) cannot read compressed, encrypted or versioned values of the cache \(namespace); "
                    + "set the compression of the PythonPartner instead"
            )
        }
        self.original = write
        self.id = WriteID(of: write)
        self.key = tier.keys(namespace).value(write.key)
        self.generation = envelope.generation
        let isFresh = envelope.freshFor > 0
        self.value = isFresh && !envelope.isNotFound ? tier.seal.close(envelope.payload, key: self.key) : nil
        guard isFresh else {
            self.head = []
            self.ttl = max(write.timeToLive, CacheLimits.tombstoneTTL).redisMilliseconds
            return
        }
        var head = envelope
        head.payload = []
        self.head = head.encoded(for: write.key, in: namespace)
        self.ttl = min(write.timeToLive, .nanoseconds(envelope.freshFor)).redisMilliseconds
    }

    /// Writes the arguments of the script.
    func encode(_ encoder: inout CommandEncoder) {
        switch self.original.condition {
        case .always: encoder.part("always")
        case .version(let version): encoder.part(Self.digits(version))
        }
        encoder.part(Self.digits(self.original.token))
        encoder.part(self.ttl)
        encoder.part(Self.digits(self.generation))
        encoder.part(self.head)
        encoder.part(self.value.map { $0.isDated ? "dated" : "value" } ?? "none")
        encoder.part(self.value?.bytes ?? [])
        encoder.part(Self.digits(self.id.number))
        encoder.part(self.original.tombstoneTTL.millisecondsRoundedUp)
    }

    /// A number with as many digits as the largest one, so that strings compare like numbers.
    private static func digits(_ number: UInt64) -> String {
        let text = String(number)
        return String(repeating: "0", count: 20 - text.utf8.count) + text
    }
}
