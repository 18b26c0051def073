// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore

/// A channel on which processes notify each other of changes.
///
/// Messages are small, and may be lost, repeated or delayed. Caches number them, notice gaps, and check their memory
/// against the tier after one. A bus should report when it may have lost messages.
public protocol CacheBus: Sendable {
    /// Runs the bus until the task is cancelled.
    ///
    /// Returns at once if it has nothing to run.
    ///
    /// - Throws: ``CacheError`` when the bus cannot be used.
    func run() async throws

    /// Sends a message to all subscribers, including this process.
    ///
    /// - Parameter message: The message, at most ``CacheLimits/maximumMessage`` bytes.
    /// - Throws: ``CacheError``; it is unknown then whether the message was delivered.
    func publish(_ message: [UInt8]) async throws

    /// Subscribes to messages.
    ///
    /// - Parameter onEvent: Called on any thread, in order; must return soon.
    /// - Returns: The subscription, which can be cancelled.
    func subscribe(_ onEvent: @escaping @Sendable (CacheBusEvent) -> Void) -> SignalSubscription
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
