// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import Synchronization

/// A `SharedRead` for each key.
final class SharedQuery<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    /// How long an error is shared.
    private static var errorTTL: Duration { .seconds(1) }

    private let ttl: Duration
    private let clock: CacheClock
    private let reads = Mutex<[Key: SharedRead<Value>]>([:])

    init(for ttl: Duration, clock: CacheClock) { (self.ttl, self.clock) = (ttl, clock) }

    /// Returns the result of the query for a key, and runs it unless another caller does or just did.
    func value(for key: Key, query: () async throws -> Value) async throws -> Value {
        let read = self.reads.withLock { [ttl, errorTTL = Self.errorTTL] reads in
            reads = reads.filter { $0.key == key || !$0.value.isExpired }
            let read =
                reads[key] ?? SharedRead(on: self.clock.sleeper) { reading, _ in reading.value == nil ? errorTTL : ttl }
            reads[key] = read
            return read
        }
        return try await read.value(read: query)
    }
}
