// SPDX-License-Identifier: Apache-2.0

#if Zstd
public import HoldfastCache
import HoldfastOperators
import Synchronization

/// Compresses with zstd and a dictionary that is trained on the cache's own values and kept in its tier.
///
/// All processes find the dictionary in the tier, so none has to be given a file.
///
/// ```swift
/// let compression = SharedZstdCompression(for: "products", in: tier)
/// let products = try caches.sharedCache("products", of: Product.self, keyedBy: String.self) {
///     $0.compression = compression
/// }
/// group.addTask { try await compression.run() }
/// ```
///
/// Until there is a dictionary, values are compressed without one. ``train(size:samples:)`` or `holdfast cache train`
/// makes the first one, and a better one when the values have changed. Processes write with a new dictionary after
/// ``notice``, so that all others know it by then.
///
/// The tier keeps the last eight dictionaries. If it drops one, a process that knows it writes it again within an hour;
/// until then, the others load its values again.
public final class SharedZstdCompression: SelfContainedCompression {
    /// The time from the training of a dictionary until values are written with it: two minutes.
    public static let notice: Duration = .seconds(120)

    /// The cache in whose namespace the dictionaries of all caches are.
    static let namespace = "hf-dictionaries"
    private static let refreshInterval: Duration = .seconds(60)
    /// The pause after a value named an unknown dictionary, so that damaged values do not keep the tier busy.
    private static let shortestInterval: Duration = .seconds(1)
    /// The age at which a process writes the dictionaries again, since the tier may have dropped one of them.
    private static let renewalAge: Duration = .seconds(60 * 60)

    private struct State {
        /// The newest first.
        var dictionaries: [ZstdDictionary] = []
        var compression: ZstdCompression
    }

    /// 4, as ``ZstdCompression``.
    public let id: UInt8 = 4
    /// `zstd`.
    public let name = "zstd"

    private let cache: String
    private let tier: any CacheTier
    private let level: Int
    private let state: Mutex<State>
    private let (requests, continuation) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))

    /// Creates the compression without reading the tier.
    ///
    /// - Parameters:
    ///   - cache: The name of the cache.
    ///   - tier: The tier of the cache.
    ///   - level: 1 (fastest) to 22 (smallest).
    public init(for cache: String, in tier: any CacheTier, level: Int = 3) {
        self.cache = cache
        self.tier = tier
        self.level = level
        self.state = Mutex(State(compression: ZstdCompression(level: level)))
    }

    /// The ids of the dictionaries that values can be read with, the newest first.
    public var dictionaries: [UInt32] { self.state.withLock { $0.dictionaries.map(\.id) } }

    /// The dictionary of new values; `nil` without one.
    public var current: UInt32? { self.state.withLock { $0.compression.dictionaryID } }

    // MARK: - Compression

    /// Compresses bytes with the current dictionary.
    ///
    /// - Parameter bytes: The bytes.
    /// - Returns: One frame that states its decoded size and the id of the dictionary.
    /// - Throws: ``CompressionError`` when there is no memory.
    public func compress(_ bytes: ArraySlice<UInt8>) throws -> [UInt8] {
        try self.state.withLock(\.compression).compress(bytes)
    }

    /// Decompresses bytes whose decoded size is known.
    ///
    /// - Parameters:
    ///   - bytes: One frame.
    ///   - decodedSize: The exact number of decoded bytes.
    /// - Returns: The decoded bytes.
    /// - Throws: ``CompressionError`` when the bytes are damaged, result in another number of bytes, or name an unknown
    ///   dictionary, which ``run()`` then looks for.
    public func decompress(_ bytes: ArraySlice<UInt8>, decodedSize: Int) throws -> [UInt8] {
        try self.reporting { try $0.decompress(bytes, decodedSize: decodedSize) }
    }

    /// Decompresses bytes whose decoded size is not known.
    ///
    /// - Parameters:
    ///   - bytes: One frame.
    ///   - limit: The most bytes to decode.
    /// - Returns: The decoded bytes.
    /// - Throws: As ``decompress(_:decodedSize:)``.
    public func decompress(_ bytes: ArraySlice<UInt8>, limit: Int) throws -> [UInt8] {
        try self.reporting { try $0.decompress(bytes, limit: limit) }
    }

    private func reporting(_ decompress: (ZstdCompression) throws -> [UInt8]) throws -> [UInt8] {
        do { return try decompress(self.state.withLock(\.compression)) } catch let error as CompressionError {
            if error.code == .unknownDictionary { self.continuation.yield() }
            throw error
        }
    }

    // MARK: - Dictionaries

    /// Keeps the dictionaries up to date until the task is cancelled: each minute, and when a value names an unknown one.
    ///
    /// While the tier does not answer, the known dictionaries stay in use.
    public func run() async throws {
        self.continuation.yield()
        await withTaskGroup(of: Void.self) { group in
            group.addTask {
                while (try? await Task.sleep(for: Self.refreshInterval)) != nil { self.continuation.yield() }
            }
            for await _ in self.requests {
                try? await self.refresh()
                guard (try? await Task.sleep(for: Self.shortestInterval)) != nil else { break }
            }
            group.cancelAll()
        }
    }

    /// Reads the dictionaries of the tier, and writes those that it has lost.
    ///
    /// - Throws: ``CacheError`` when the tier does not answer.
    public func refresh() async throws {
        let index = try await self.readIndex()
        let known = self.state.withLock(\.dictionaries)
        var found = Dictionary(known.map { ($0.id, $0) }) { $1 }
        let unknown = index.ids.filter { found[$0] == nil }
        if !unknown.isEmpty {
            let entries = try await self.tier.read(unknown.map(self.key), in: Self.namespace).entries
            // Damaged data counts as dropped.
            for dictionary in entries.compactMap(\.payload).compactMap({ try? ZstdDictionary(bytes: $0) }) {
                found[dictionary.id] = dictionary
            }
        }
        // A tier that was emptied has no index, and gets back what this process knows.
        let ids = index.ids.isEmpty ? known.map(\.id) : index.ids
        let dictionaries = ids.compactMap { found[$0] }
        let isReady = index.ids.isEmpty || index.age >= Self.notice || self.current == dictionaries.first?.id
        self.use(dictionaries, forWriting: isReady ? dictionaries.first : dictionaries.dropFirst().first)
        if !dictionaries.isEmpty, index.ids.isEmpty || index.age >= Self.renewalAge {
            try await self.write(dictionaries)
            _ = try await self.writeIndex(ids, over: index)
        }
    }

    private func use(_ dictionaries: [ZstdDictionary], forWriting dictionary: ZstdDictionary?) {
        guard self.dictionaries != dictionaries.map(\.id) || self.current != dictionary?.id else { return }
        let compression = ZstdCompression(level: self.level, dictionary: dictionary, olderDictionaries: dictionaries)
        self.state.withLock { $0 = State(dictionaries: dictionaries, compression: compression) }
    }

    /// Trains a dictionary on the values of the cache, and writes it into the tier.
    ///
    /// Run it in one process, not in all. It reads the values through the tier, which takes a moment, and needs about a second
    /// of processor time for each megabyte. The dictionary contains parts of the values. Encrypted values are therefore left
    /// out.
    ///
    /// - Parameters:
    ///   - size: The most bytes of the dictionary. 16 KB to 110 KB are usual.
    ///   - samples: The most values to read.
    /// - Returns: The dictionary.
    /// - Throws: ``CompressionError`` with ``CompressionError/Code/invalidDictionary`` when the cache has too few values;
    ///   ``CacheError`` when the tier does not answer.
    @discardableResult
    public func train(size: Int = 32 * 1024, samples: Int = 5000) async throws -> ZstdDictionary {
        let values = try await self.values(atMost: samples)
        let dictionary = try ZstdDictionary.trained(on: values, size: size)
        try await self.write([dictionary])
        for _ in 0..<Self.attempts {
            let index = try await self.readIndex()
            let ids = [dictionary.id] + index.ids.filter { $0 != dictionary.id }
            guard try await self.writeIndex(ids, over: index) else { continue }
            try await self.refresh()
            return dictionary
        }
        throw CacheError(.tierUnavailable, "other processes changed the dictionaries of \(self.cache) all the time")
    }

    /// How often to write the index while other processes write it too.
    private static let attempts = 10

    /// Reads values as their codec made them.
    private func values(atMost limit: Int) async throws -> [[UInt8]] {
        try await self.refresh()
        let inspector = try TierInspector(self.tier, namespace: self.cache)
        let packing = ValuePacking(compressions: [self], encryption: nil)
        var values: [[UInt8]] = []
        var cursor: String?
        repeat {
            let page = try await self.tier.keys(in: self.cache, prefix: "", after: cursor)
            for keys in page.keys.batches where values.count < limit {
                for entry in try await inspector.inspect(keys) {
                    guard let envelope = entry.valid else { continue }
                    let value = try? packing.unpack(
                        envelope.payload,
                        form: envelope.form,
                        limit: CacheLimits.largestValue,
                        context: { _ in [] }
                    )
                    if let value { values.append(Array(value)) }
                }
            }
            cursor = page.next
        } while cursor != nil && values.count < limit
        return values
    }

    // MARK: - The tier

    /// The ids of the dictionaries, the newest first, as they are in the tier.
    private struct Index {
        static let magic = Array("HFD1".utf8)
        static let maximumCount = 8

        var ids: [UInt32] = []
        var version: UInt64
        var age: Duration

        init(_ entry: TierEntry) {
            (self.version, self.age) = (entry.version, entry.age)
            guard let payload = entry.payload, payload.starts(with: Self.magic), payload.count % 4 == 0 else { return }
            self.ids = stride(from: Self.magic.count, to: payload.count, by: 4).map { start in
                payload[start..<start + 4].reduce(0) { $0 << 8 | UInt32($1) }
            }
        }

        static func bytes(_ ids: [UInt32]) -> [UInt8] {
            self.magic
                + ids.prefix(self.maximumCount).flatMap { id in
                    (0..<4).map { UInt8(truncatingIfNeeded: id >> (24 - 8 * $0)) }
                }
        }
    }

    /// The key of a dictionary; the name of a cache has no colon.
    private func key(_ id: UInt32) -> String { "\(self.cache):\(id)" }

    private func readIndex() async throws -> Index {
        Index(try await self.tier.read([self.cache], in: Self.namespace).entries.first ?? .absent)
    }

    private func writeIndex(_ ids: [UInt32], over index: Index) async throws -> Bool {
        let write = TierWrite(
            key: self.cache,
            payload: Index.bytes(ids),
            timeToLive: CacheLimits.longestLife,
            condition: .version(index.version)
        )
        if case .written = try await self.tier.write([write], in: Self.namespace).first { return true }
        return false
    }

    private func write(_ dictionaries: [ZstdDictionary]) async throws {
        let writes = dictionaries.map {
            TierWrite(key: self.key($0.id), payload: $0.bytes, timeToLive: CacheLimits.longestLife)
        }
        _ = try await self.tier.write(writes, in: Self.namespace)
    }
}
#endif
