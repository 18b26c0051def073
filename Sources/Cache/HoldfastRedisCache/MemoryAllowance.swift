// SPDX-License-Identifier: Apache-2.0

import HoldfastRedisClient
import Synchronization

/// Decides which writes of entries ask their server whether a tenth of its memory stays free, which takes it some time.
///
/// Each answer allows this process a small part of the room that is left, for a second. So the writes of all processes
/// together stay within that room, and near its end each of them asks.
final class MemoryAllowance: Sendable {
    private struct Grant {
        var bytes: Int
        let end: ContinuousClock.Instant
    }

    /// The number of processes that can use their allowances at the same time.
    private static let sharers = 256
    /// What an entry takes beside its key and its payload.
    private static let overhead = 160

    private let grants = Mutex<[ObjectIdentifier?: Grant]>([:])

    /// Takes the bytes of an entry from the allowance for a master, and returns whether there were enough.
    func take(_ bytes: Int, on master: RedisMaster?) -> Bool {
        self.grants.withLock { grants in
            let server = master.map(ObjectIdentifier.init)
            grants[server]?.bytes -= bytes + Self.overhead
            return grants[server].map { $0.bytes >= 0 && .now < $0.end } ?? false
        }
    }

    /// Records the room that a master has reported; below zero if it has no limit, or evicts keys instead.
    func note(room: Int, on master: RedisMaster?) {
        let now = ContinuousClock.now
        self.grants.withLock { grants in
            grants = grants.filter { now < $0.value.end }
            grants[master.map(ObjectIdentifier.init)] = Grant(
                bytes: room < 0 ? .max : room / Self.sharers,
                end: now + .seconds(1)
            )
        }
    }
}
