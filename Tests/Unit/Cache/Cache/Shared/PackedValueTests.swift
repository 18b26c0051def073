// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastTesting
import Synchronization
import Testing

/// Keeps the first byte of values that repeat it, and doubles all others.
private struct RepeatCompression: CacheCompression {
    var id: UInt8 = 200
    let name = "repeat"

    func compress(_ bytes: ArraySlice<UInt8>) throws -> [UInt8] {
        guard let first = bytes.first, bytes.allSatisfy({ $0 == first }) else { return Array(bytes + bytes) }
        return [first]
    }

    func decompress(_ bytes: ArraySlice<UInt8>, decodedSize: Int) throws -> [UInt8] {
        guard let first = bytes.first, bytes.count == 1 else { throw LockError(.invalidArgument, "not compressed") }
        return Array(repeating: first, count: decodedSize)
    }
}

/// Hides values behind a number, and adds a sum of all bytes that it has to authenticate. Good enough for tests only.
struct SumEncryption: CacheEncryption {
    var writer: UInt32
    var keys: Set<UInt32>

    private func sum(_ parts: [UInt8], key: UInt32) -> [UInt8] {
        var sum = UInt64(key)
        for byte in parts { sum = (sum ^ UInt64(byte)) &* 0x100_0000_01B3 }
        return (0..<8).map { UInt8(truncatingIfNeeded: sum >> (8 * $0)) }
    }

    func seal(_ bytes: ArraySlice<UInt8>, authenticating context: [UInt8]) throws -> SealedValue {
        let hidden = bytes.map { $0 ^ UInt8(truncatingIfNeeded: self.writer) }
        return SealedValue(keyID: self.writer, bytes: (hidden + self.sum(context + hidden, key: self.writer))[...])
    }

    func open(_ value: SealedValue, authenticating context: [UInt8]) throws -> [UInt8] {
        guard self.keys.contains(value.keyID) else { throw CacheEncryptionError.unknownKey(value.keyID) }
        let hidden = Array(value.bytes.dropLast(8))
        guard Array(value.bytes.suffix(8)) == self.sum(context + hidden, key: value.keyID) else {
            throw CacheEncryptionError.authenticationFailed(keyID: value.keyID)
        }
        return hidden.map { $0 ^ UInt8(truncatingIfNeeded: value.keyID) }
    }

    func keyedHashes(of bytes: [UInt8]) -> [KeyedHash] { [KeyedHash(secretID: 7, bytes: SHA256.hash(bytes))] }
}

@Suite("Compressed and encrypted values", .timeLimit(.minutes(15)))
struct PackedValueTests {
    private typealias Configure = (inout CacheConfiguration<String, String>) -> Void

    private static let long = String(repeating: "a", count: 1000)

    /// Writes a value in one process and reads it in another one.
    private func exchange(
        _ value: String = Self.long,
        writing: @escaping Configure,
        reading: @escaping Configure,
        change: (Shared) async throws -> Void = { _ in }
    ) async throws -> (value: String?, size: Int, statistics: CacheStatistics) {
        let shared = Shared()
        let writer = try Node(shared, hasBus: false, hasLocks: false, writing)
        try await withCacheService(writer.caches) { _ in try await writer.cache.set(value, for: "k") }
        let size = try await shared.tier.read([Self.name(in: shared)], in: "test").entries[0].payload?.count ?? 0
        try await change(shared)
        let reader = try Node(shared, hasBus: false, hasLocks: false, reading)
        let found = try await withCacheService(reader.caches) { _ in try await reader.cache.get("k") }
        return (found, size, reader.statistics)
    }

    /// The name of the only entry.
    private static func name(in shared: Shared) async throws -> String {
        try #require(try await shared.tier.keys(in: "test", prefix: "", after: nil).keys.first)
    }

    private static func encrypted(_ writer: UInt32, _ others: UInt32...) -> Configure {
        { $0.encryption = SumEncryption(writer: writer, keys: Set(others + [writer])) }
    }

    @Test("a value is compressed if that makes it smaller, and short ones are not")
    func compression() async throws {
        let compressed: Configure = { $0.compression = RepeatCompression() }
        let packed = try await self.exchange(writing: compressed, reading: compressed)
        #expect(packed.value == Self.long)
        #expect(packed.size > 1000)  // JSON has quotes, so it does not repeat one byte.

        let shared = Shared()
        let node = try CacheService(tier: shared.tier, clock: shared.clock)
        let cache = try node.sharedCache("bytes", of: Bytes.self, keyedBy: String.self, codec: BytesCodec()) {
            $0.compression = RepeatCompression()
        }
        try await withCacheService(node) { _ in
            for (count, isCompressed) in [(255, false), (256, true), (100_000, true)] {
                try await cache.set(Bytes(bytes: Array(repeating: 7, count: count)), for: "k")
                let payload = try await shared.tier.read(["k"], in: "bytes").entries[0].payload ?? []
                #expect((payload.count < 200) == isCompressed)
                #expect(payload[3] == (isCompressed ? 3 : 2))
            }
        }
    }

    @Test("a process without the compression loads, and says why it does not use the value")
    func unknownCompression() async throws {
        let shared = Shared()
        func cache(_ configure: (inout CacheConfiguration<String, Bytes>) -> Void) throws -> (
            CacheService, SharedCache<String, Bytes>
        ) {
            let service = try CacheService(tier: shared.tier, clock: shared.clock)
            return (
                service,
                try service.sharedCache(
                    "b",
                    of: Bytes.self,
                    keyedBy: String.self,
                    codec: BytesCodec(),
                    configure: configure
                )
            )
        }
        let value = Bytes(bytes: Array(repeating: 7, count: 1000))
        let (writing, writer) = try cache { $0.compression = RepeatCompression() }
        try await withCacheService(writing) { _ in try await writer.set(value, for: "k") }
        let (without, plain) = try cache { _ in }
        #expect(try await withCacheService(without) { _ in try await plain.get("k") } == nil)
        #expect(plain.statistics().rejections == [.unknownCompression: 1] && plain.statistics().unreadable == 1)
        let (able, reader) = try cache { $0.readableCompressions = [RepeatCompression()] }
        #expect(try await withCacheService(able) { _ in try await reader.get("k") } == value)
        let (small, limited) = try cache {
            $0.readableCompressions = [RepeatCompression()]
            $0.maximumSharedValue = 999
        }
        #expect(try await withCacheService(small) { _ in try await limited.get("k") } == nil)
        #expect(limited.statistics().rejections == [.tooLarge: 1])
    }

    @Test("keys are rotated without a miss: read everywhere, then write, then remove the old one")
    func rotation() async throws {
        let steps: [(Configure, Configure)] = [
            (Self.encrypted(1), Self.encrypted(1, 2)), (Self.encrypted(2, 1), Self.encrypted(1, 2)),
            (Self.encrypted(2), Self.encrypted(2, 1)),
        ]
        for (writing, reading) in steps {
            let result = try await self.exchange(writing: writing, reading: reading)
            #expect(result.value == Self.long)
            #expect(result.statistics.encryptedReads.values.reduce(0, +) == 1)
        }
    }

    @Test("a process with keys that does not encrypt shares the entries of one without keys")
    func introduction() async throws {
        let prepared: Configure = {
            Self.encrypted(1)(&$0)
            $0.packsValues = false
        }
        for (writing, reading) in [({ _ in }, prepared), (prepared, { _ in })] as [(Configure, Configure)] {
            #expect(try await self.exchange(writing: writing, reading: reading).value == Self.long)
        }
    }

    @Test("a value of another key or version is a miss with its reason, and one under another name is a miss")
    func rejections() async throws {
        func reasons(_ writing: @escaping Configure, _ reading: @escaping Configure) async throws
            -> [ValueRejection: UInt64]
        {
            let result = try await self.exchange(writing: writing, reading: reading)
            #expect(result.value == nil)
            return result.statistics.rejections
        }
        #expect(try await reasons({ _ in }, Self.encrypted(1)).isEmpty)
        #expect(try await reasons(Self.encrypted(1), { _ in }).isEmpty)
        #expect(try await reasons(Self.encrypted(1), Self.encrypted(2)) == [.unknownKey: 1])
        #expect(try await reasons({ $0.schemaVersion = 1 }, { $0.schemaVersion = 2 }) == [.schema: 1])
        #expect(try await reasons({ _ in }, { $0.validation = { _ in throw CancellationError() } }) == [.invalid: 1])
    }

    @Test("an encrypted value cannot be moved to another key, and its lifetime cannot be changed")
    func context() async throws {
        func tampered(_ change: @escaping (inout Envelope) -> Void) async throws -> [ValueRejection: UInt64] {
            try await self.exchange(writing: Self.encrypted(1), reading: Self.encrypted(1)) { shared in
                let name = try await Self.name(in: shared)
                let payload = try #require(try await shared.tier.read([name], in: "test").entries[0].payload)
                var envelope = try Envelope(payload, for: name, in: "test", limit: 1 << 20)
                change(&envelope)
                let write = TierWrite(
                    key: name,
                    payload: envelope.encoded(for: name, in: "test"),
                    timeToLive: .seconds(60)
                )
                _ = try await shared.tier.write([write], in: "test")
            }.statistics.rejections
        }
        #expect(try await tampered { $0.freshFor -= 1 } == [.notAuthentic: 1])
        #expect(try await tampered { $0.tags = ["a"] } == [.notAuthentic: 1])
        #expect(try await tampered { $0.generation = 1 } == [.notAuthentic: 1])
        #expect(try await tampered { $0.isNotFound = true } == [.notAuthentic: 1])
        #expect(try await tampered { $0.form = nil } == [.notEncrypted: 1])
        #expect(try await tampered { _ in }.isEmpty)
    }

    @Test("a shared cache refuses an encryption that cannot hide its keys")
    func withoutHashes() throws {
        struct ValuesOnly: CacheEncryption {
            func seal(_ bytes: ArraySlice<UInt8>, authenticating context: [UInt8]) -> SealedValue {
                SealedValue(keyID: 1, bytes: bytes)
            }
            func open(_ value: SealedValue, authenticating context: [UInt8]) -> [UInt8] { Array(value.bytes) }
        }
        let error = #expect(throws: CacheError.self) {
            try Node(Shared(), hasBus: false, hasLocks: false) { $0.encryption = ValuesOnly() }
        }
        #expect(error?.message.contains("keyedHashes(of:)") == true)
    }

    @Test("a value that the validation rejects is neither written nor returned")
    func validation() async throws {
        let shared = Shared()
        let node = try Node(shared, hasBus: false, hasLocks: false) {
            $0.validation = { value in
                if value.isEmpty { throw LockError(.invalidArgument, "the value is empty") }
            }
        }
        try await withCacheService(node.caches) { _ in
            await #expect(throws: CacheError.self) { try await node.cache.set("", for: "k") }
            await #expect(throws: LockError.self) { try await node.cache.value(for: "k") { "" } }
            let stored = try await shared.tier.read(["k"], in: "test").entries[0].payload
            #expect(stored == nil)
        }
    }
}

private struct Bytes: Sendable, Hashable {
    var bytes: [UInt8]
}

private struct BytesCodec: CacheCodec {
    let id: UInt8 = 100
    func encode(_ value: Bytes) -> [UInt8] { value.bytes }
    func decode(_ bytes: ArraySlice<UInt8>) -> Bytes { Bytes(bytes: Array(bytes)) }
}
