// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache

/// Something that happened to a shared cache or to its source, for ``CacheHistoryChecker``.
///
/// Each change of a key has a version, which is part of the value. Versions grow in the order in which the source takes
/// the changes. Several processes may change a key at the same time; their events then need a ``method``.
package struct CacheHistoryEvent: Sendable, Hashable, Codable {
    /// How a call that changes a key has ended.
    package enum Outcome: String, Sendable, Codable {
        /// It has returned.
        case returned
        /// It has returned, and the source follows later.
        case queued
        /// It has thrown an error after which the cache removes the key as soon as it can.
        case failed
        /// It has thrown an error that says that nothing has changed.
        case refused
    }

    /// How a call changes the cache, if it does not simply put an end to all older values of the key.
    package enum Method: Sendable, Hashable, Codable {
        /// It stores its value even over a newer one, as `set` does. A change by a call that began before this one has
        /// ended may therefore be undone.
        case set
        /// It invalidates a tag, which concerns only the reads that have it among their ``CacheHistoryEvent/tags``.
        case invalidation(tag: String)
        /// It is one attempt of `update` on a key without a source, whose closure got this version; `nil` for no value.
        /// An attempt counts as `refused` when the closure runs again.
        case update(of: UInt64?)
    }

    /// A fault.
    package enum Fault: String, Sendable, Codable {
        /// The process does not reach the tier.
        case tierDown
        /// The process does not reach the bus.
        case busDown
        /// Messages are lost without an error.
        case messagesLost
        /// The process was killed, and runs again at the end.
        case killed
    }

    /// What happened.
    package enum Kind: Sendable, Hashable, Codable {
        /// A read has returned a version; `nil` if the key has no value.
        case read(key: String, version: UInt64?)
        /// A change is about to begin.
        case changing(key: String, version: UInt64, isRemoval: Bool)
        /// The call of the cache for a change has ended.
        case changed(key: String, version: UInt64, Outcome)
        /// The source has a version; `nil` if the key has no value.
        case stored(key: String, version: UInt64?)
        /// The source has rejected a change permanently.
        case rejected(key: String, version: UInt64)
        /// The cache reports a change as a dead letter.
        case deadLetter(key: String, version: UInt64)
        /// The names of the parts that the service reports not to work.
        case health(failing: [String])
        /// The service has ended with an error.
        case ended(error: String)
        /// A fault lasted for the time of the event.
        case fault(Fault)
    }

    /// What happened.
    package var kind: Kind
    /// The number of the process, which it keeps after a restart; `nil` for a fault of all processes.
    package var process: Int?
    /// When it began and ended, on a clock that all processes share.
    package var time: ClosedRange<Duration>
    /// The level of a read; `nil` counts as `memory`.
    package var consistency: CacheOptions.Consistency?
    /// The method of a change, in both of its events; `nil` for one that ends all older values.
    package var method: Method?
    /// Tags that the value of a read is known to carry.
    package var tags: Set<String>?
    /// Whether the change that begins is a write-through, whose commit counts even if its call never returns.
    package var isWriteThrough: Bool?

    /// Creates an event.
    package init(_ kind: Kind, process: Int?, time: ClosedRange<Duration>) {
        self.kind = kind
        self.process = process
        self.time = time
    }
}

extension CacheHistoryEvent: CustomStringConvertible {
    /// The times in seconds, the process, and what happened.
    package var description: String {
        let times = [self.time.lowerBound, self.time.upperBound].map {
            "\(($0 / .microseconds(100)).rounded() / 10_000)"
        }
        let level = self.consistency.map { " at the level \($0.rawValue)" } ?? ""
        let method = self.method.map { " by \($0)" } ?? ""
        let tags = self.tags.map { " with \($0.sorted())" } ?? ""
        return "\(times[0])–\(times[1]) process \(self.process.map { "\($0)" } ?? "*"): \(self.kind)"
            + level + method + tags
    }
}
