// SPDX-License-Identifier: Apache-2.0

/// One of several servers is down, and the rest of the tier still works.
///
/// It is the cause of an error with code ``CacheError/Code/tierUnavailable``, which does not count as an outage of the
/// tier.
package struct ShardOutage: Error {
    /// The error of the shard; `nil` if it was not called, because earlier calls have failed.
    package let cause: (any Error)?
}

extension CacheError {
    /// Whether one of several servers is unavailable.
    package var isOutageOfOneServer: Bool { self.code == .tierUnavailable && self.underlying is ShardOutage }

    /// Whether the whole tier is unavailable, and not only one of its shards or replicas.
    package var isTierOutage: Bool {
        self.code == .tierUnavailable && !(self.underlying is ShardOutage) && self.unconfirmed == nil
    }
}
