// SPDX-License-Identifier: Apache-2.0

/// A shard of the memory with its lock: one writer, or one fast read on each processor.
@usableFromInline
final class LockedShard<Key: Hashable & Sendable, Value: Sendable>: @unchecked Sendable {
    // Sendable because the shard is changed only with exclusive access, and read only under a reader's lock.

    @usableFromInline
    typealias Shard = MemoryShard<Key, Value>

    @usableFromInline
    let shard: UnsafeMutablePointer<Shard>
    @usableFromInline
    let lock: PerCPUReaderLock

    init(_ shard: consuming sending Shard) {
        self.lock = shard.table.readerLock
        self.shard = .allocate(capacity: 1)
        self.shard.initialize(to: shard)
    }

    deinit {
        self.shard.deinitialize(count: 1)
        self.shard.deallocate()
    }

    /// Runs a closure with exclusive access to the shard.
    @inlinable
    @inline(__always)
    func withLock<Result: Sendable>(_ body: (inout Shard) -> Result) -> Result {
        self.lock.withExclusiveAccess { body(&self.shard.pointee) }
    }

    /// Reads a key without exclusive access.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - hash: The hash of the key.
    ///   - reader: The call that reads.
    ///   - now: The current time, read only if the entry expires.
    ///   - isInLoader: Whether a loader reads, asked only if the entry has tags.
    /// - Returns: The value, a miss, or the request to read with exclusive access.
    @inlinable
    @inline(__always)
    func fastRead(
        _ key: Key,
        hash: UInt64,
        by reader: FastReader,
        now: () -> Int64,
        isInLoader: () -> Bool
    ) -> Shard.FastRead {
        var isFull = false
        let result = self.lock.withSharedAccess(on: PerCPUReaderLock.processor) { stripe in
            let (result, slot) = self.shard.pointee.fastRead(
                key,
                hash: hash,
                by: reader,
                now: now,
                isInLoader: isInLoader
            )
            switch result {
            case .hit: isFull = stripe.pointee.hit(slot)
            case .miss: if reader.countsMisses { stripe.pointee.misses &+= 1 }
            case .slowPath: break
            }
            return result
        }
        if isFull { self.withLock { $0.table.flushFullBuffer() } }
        return result
    }
}

/// The kind of call that makes a fast read.
@usableFromInline
struct FastReader {
    /// The invalidation generation below which an entry may have missed a change.
    @usableFromInline
    let revalidateBelow: UInt64
    /// Whether to count a miss, because the caller does not look any further.
    @usableFromInline
    let countsMisses: Bool
    /// The function with `@Cached` that reads.
    @usableFromInline
    let function: FunctionFingerprint?
    /// The tags that the entry must have; `nil` if any will do.
    @usableFromInline
    let tags: Set<String>?

    @inlinable
    init(revalidateBelow: UInt64, countsMisses: Bool, function: FunctionFingerprint? = nil, tags: Set<String>? = nil) {
        self.revalidateBelow = revalidateBelow
        self.tags = tags
        self.countsMisses = countsMisses
        self.function = function
    }
}
