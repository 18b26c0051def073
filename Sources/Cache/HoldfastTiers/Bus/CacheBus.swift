// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore

/// A channel on which processes notify each other of changes.
///
/// Messages are small, and may be lost, repeated or delayed. Caches number them, notice gaps, and check their memory
/// against the tier after one. A bus should report when it may have lost messages.
///
/// A message names the key, tag or prefix that changed, and causes no read by itself:
///
/// | change | effect in other processes |
/// |---|---|
/// | `set`, `update`, `remove` | the older entry is dropped, and a load in flight is not stored |
/// | `expire` | the older entry becomes stale, and a load in flight is not stored |
/// | a load | the next read of the older entry asks the tier first |
/// | an invalidation | the entries are forgotten |
///
/// Entries in memory are also checked after a new connection, after every `sweepInterval` while the bus is interrupted,
/// and otherwise after every `revalidationInterval`. Unless that has happened in the background, `cached` returns `nil`
/// until another read has made the check. An entry that the tier does not have is then loaded again, even if it is
/// too large for the tier.
///
/// **Inherited tags.** After lost messages, a process asks the tier which tags of the shared entries that it has made
/// were invalidated, and invalidates those. Where it cannot tell, it invalidates all that it has made, by their tag
/// `holdfast:shared/PROCESS`. That happens with a broadcast cache, after an `invalidateAll` of the
/// cache that was read, and once its memory has dropped those tags. A message that is lost unnoticed leaves such
/// entries until they expire.
public protocol CacheBus: Sendable {
    /// Runs the bus until the task is cancelled.
    ///
    /// Returns at once if it has nothing to run.
    ///
    /// - Throws: ``CacheError`` when the bus cannot be used.
    func run() async throws

    /// Sends a message to all subscribers, including this process.
    ///
    /// - Parameter message: The message, at most `CacheLimits.maximumMessage` bytes.
    /// - Throws: ``CacheError``; it is unknown then whether the message was delivered.
    func publish(_ message: [UInt8]) async throws

    /// Subscribes to messages.
    ///
    /// - Parameter onEvent: Called on any thread, in order; must return soon.
    /// - Returns: The subscription, which can be cancelled.
    func subscribe(_ onEvent: @escaping @Sendable (CacheBusEvent) -> Void) -> SignalSubscription
}

/// A bus whose round trips are dear, and that takes several messages in one.
package protocol BatchingBus: CacheBus {
    /// Sends messages in their order.
    func publish(all messages: [[UInt8]]) async throws
}

/// An event of a subscription.
public enum CacheBusEvent: Sendable, Hashable {
    /// A message, as it was published.
    case message([UInt8])
    /// The subscription works from now on.
    ///
    /// Earlier messages may be lost.
    case listening
    /// The subscription is interrupted.
    ///
    /// Messages are lost until ``listening``.
    case interrupted
}
