// SPDX-License-Identifier: Apache-2.0

import Holdfast
package import HoldfastCache
package import HoldfastCore
import HoldfastSystem
package import Synchronization

/// The shared tier of the cache in the demo: one entry in one file, which rejects writes with an older fencing token
/// than it has seen.
///
/// The version of the entry is the number of writes. The comparison of tokens and the replacement of the file are one
/// atomic step. The version is checked before that, which is enough under a lock: a writer with an old version also has
/// an old token. Entries are never removed or invalidated.
package final class DemoTier: CacheTier {
    /// The content of the file.
    package struct Content: Sendable, Hashable {
        /// The number of writes.
        package var generation: Int64
        /// The time of the last write, in nanoseconds since boot.
        package var builtAt: Int64
        /// The fencing token of the last write.
        package var token: FencingToken
        /// The envelope.
        package var payload: [UInt8]

        /// Before the first write.
        package static let empty = Content(generation: 0, builtAt: 0, token: .zero, payload: [])
    }

    /// The only key.
    package static let key = "index"

    /// `file`.
    package let name = "file"
    /// The fencing token of the present rebuild, which its loader hands to the file.
    package let token = Atomic<UInt64>(0)
    private let file: FencedFile
    /// Called after each write, with whether the file accepted it.
    private let onWrite: @Sendable (_ token: UInt64, _ generation: Int64, _ isWritten: Bool) -> Void

    /// Creates a tier with a path; the file is created by the first write.
    ///
    /// - Parameters:
    ///   - path: The file.
    ///   - onWrite: Called after each write, with whether the file accepted it.
    package init(
        path: String,
        onWrite: @escaping @Sendable (_ token: UInt64, _ generation: Int64, _ isWritten: Bool) -> Void = { _, _, _ in }
    ) {
        self.file = FencedFile(path: path)
        self.onWrite = onWrite
    }

    /// The current content of the file.
    ///
    /// - Returns: The content; ``Content/empty`` before the first write.
    /// - Throws: `CacheError` if the file cannot be read.
    package func content() async throws -> Content {
        guard let fenced = try await Self.withCacheErrors({ try await self.file.read() }) else { return .empty }
        let line = fenced.value.prefix { $0 != UInt8(ascii: "\n") }
        let fields = line.split(separator: UInt8(ascii: " ")).map { String(decoding: $0, as: UTF8.self) }
        guard fields.count == 2, let generation = Int64(fields[0]), let builtAt = Int64(fields[1]), generation > 0
        else {
            throw CacheError(.tierRefused, "the cache file is damaged")
        }
        return Content(
            generation: generation,
            builtAt: builtAt,
            token: fenced.token,
            payload: Array(fenced.value.dropFirst(line.count + 1))
        )
    }

    /// Does nothing.
    package func run() async throws {}

    /// Reads; see `CacheTier`.
    package func read(_ keys: [String], in namespace: String) async throws -> TierReading {
        let content = try await self.content()
        let entry = TierEntry(
            payload: content.payload,
            version: UInt64(content.generation),
            age: .nanoseconds(BootTime.now - content.builtAt)
        )
        return TierReading(
            entries: keys.map { $0 == Self.key && content != .empty ? entry : .absent },
            marks: TierMarks()
        )
    }

    /// Writes; see `CacheTier`.
    package func write(_ writes: [TierWrite], in namespace: String) async throws -> [TierWriteReply] {
        var replies: [TierWriteReply] = []
        for write in writes {
            guard write.key == Self.key else { throw Self.refusal }
            replies.append(try await self.write(write))
        }
        return replies
    }

    private func write(_ write: TierWrite) async throws -> TierWriteReply {
        let token = self.token.load(ordering: .relaxed)
        let present = try await self.content()
        let version = UInt64(present.generation)
        var generation = present.generation + 1
        if case .version(let seen) = write.condition {
            generation = Int64(seen) + 1
            guard seen == version else {
                self.onWrite(token, generation, false)
                return .refused(version: version)
            }
        }
        let head = "\(generation) \(BootTime.now)\n"
        do {
            try await self.file.write(Data(head.utf8) + Data(write.payload), fencedBy: FencingToken(rawValue: token))
        } catch let error as LockError where error.code == .fenced {
            self.onWrite(token, generation, false)
            return .refused(version: UInt64(try await self.content().generation))
        } catch let error as LockError {
            throw Self.failure(error)
        }
        self.onWrite(token, generation, true)
        return .written(version: UInt64(generation))
    }

    /// Throws an error, because the demo removes nothing.
    package func remove(_ keys: [String], in namespace: String, keepFor: Duration) async throws -> [UInt64] {
        throw Self.refusal
    }

    /// Throws an error, because the demo invalidates nothing.
    package func invalidate(_ scope: InvalidationScope, in namespace: String, keepFor: Duration) async throws -> UInt64
    {
        throw Self.refusal
    }

    /// No generations; see `CacheTier`.
    package func marks(of tags: [String], in namespace: String) async throws -> [UInt64] { tags.map { _ in 0 } }

    /// The only key, if it exists.
    package func keys(in namespace: String, prefix: String, after cursor: String?) async throws -> TierKeyPage {
        let isThere = try await self.content() != .empty && Self.key.hasPrefix(prefix)
        return TierKeyPage(keys: isThere ? [Self.key] : [], next: nil)
    }

    private static let refusal = CacheError(.invalidArgument, "the demo's file has one entry, which is only replaced")

    private static func failure(_ error: LockError) -> CacheError {
        CacheError(
            error.code == .storeCorrupted ? .tierRefused : .tierUnavailable,
            error.message,
            underlying: error
        )
    }

    private static func withCacheErrors<Value: Sendable>(_ body: () async throws -> Value) async throws -> Value {
        do {
            return try await body()
        } catch let error as LockError {
            throw self.failure(error)
        }
    }
}
