// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// How calls of a shared tier are retried when the tier is unavailable.
///
/// The first retry comes at once, because most fast failures are broken connections that the next call replaces.
/// Further retries come after random pauses. Cancellation and the timeout of the load end the retries, and the circuit
/// breaker counts a call once with all its retries. While the breaker is trying the tier, calls are not retried.
public struct RetryPolicy: Sendable, Hashable {
    /// The number of retries of a read.
    ///
    /// 1 by default.
    public var reads = 1
    /// The number of retries of a removal or an invalidation, which may be repeated safely.
    ///
    /// 1 by default.
    public var removals = 1
    /// The number of retries of a write.
    ///
    /// 0 by default.
    ///
    /// After a lost response, a second copy of a write may be rejected, or replace a newer entry. The writes of `update`
    /// and `expire` are not retried, because they would be applied twice. The Redis tier sends all writes again on its
    /// own, and throws if it cannot tell whether the first copy has taken effect.
    public var writes = 0
    /// The shortest pause.
    public var shortestPause: Duration = .milliseconds(10)
    /// The longest pause.
    public var longestPause: Duration = .milliseconds(200)
    /// How long after its start a call is retried.
    ///
    /// 250 ms by default.
    ///
    /// Calls that timed out are therefore not retried.
    public var within: Duration = .milliseconds(250)

    /// A policy without retries.
    public static let never: RetryPolicy = {
        var policy = RetryPolicy()
        (policy.reads, policy.removals) = (0, 0)
        return policy
    }()

    /// The maximum number of retries.
    private static let most = 10

    /// Creates a policy with default values.
    public init() {}

    /// Validates the settings.
    ///
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument``.
    func validate() throws(CacheError) {
        for count in [self.reads, self.removals, self.writes] where !(0...Self.most).contains(count) {
            throw CacheError(.invalidArgument, "a call is retried 0 to \(Self.most) times")
        }
        guard self.shortestPause > .zero, self.longestPause >= self.shortestPause, self.within >= .zero else {
            throw CacheError(
                .invalidArgument,
                "shortestPause must be above zero, and longestPause not below it"
            )
        }
    }

    /// The number of retries of a kind of call.
    func repetitions(of call: TierCall) -> Int {
        switch call {
        case .read: self.reads
        case .removal: self.removals
        case .write: self.writes
        case .conditionalChange: 0
        }
    }
}

/// The kind of a call of a tier.
package enum TierCall: Sendable {
    case read, write, removal
    /// A write whose caller takes a refusal as proof that nothing was written.
    case conditionalChange

    /// Makes the call.
    package typealias Body<Answer> = @Sendable (any CacheTier) async throws -> Answer
}
