// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// Options with what follows from them, resolved once and passed by reference.
@usableFromInline
final class EntryPolicy: Sendable {
    let options: CacheOptions
    @usableFromInline
    let rule: LifetimeRule
    /// ``CacheOptions/hardTimeout`` in nanoseconds.
    let hardTimeout: Int64

    init(_ options: CacheOptions) {
        self.options = options
        self.rule = LifetimeRule(options)
        self.hardTimeout = options.hardTimeout.nanoseconds
    }

    /// Returns a policy with other options.
    func with(_ change: (inout CacheOptions) -> Void) -> EntryPolicy { EntryPolicy(self.options.with(change)) }

    /// Whether a value, or the absence of one, is cached.
    func keeps(isNegative: Bool) -> Bool { (isNegative ? self.rule.negativeTTL : self.rule.ttl) ?? 1 > 0 }
}
