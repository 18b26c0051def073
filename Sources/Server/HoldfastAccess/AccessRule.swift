// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore

/// Allows what a role allows, for some names and from some networks.
///
/// Everything is denied that no rule allows, and no rule denies anything. A rule with neither lock patterns nor cache
/// patterns applies to all names. With either of them, it applies only to the names that match, so that a rule for the
/// locks `ci/*` applies to no cache.
public struct AccessRule: Sendable, Hashable {
    /// What the rule allows.
    public var role: AccessRole
    /// The patterns of lock names, if the rule is limited to some.
    public var locks: [ResourcePattern]?
    /// The patterns of cache names, if the rule is limited to some.
    public var caches: [ResourcePattern]?
    /// The networks from which the rule applies, or `nil` for any address.
    public var networks: [IPNetwork]?
    /// A comment for people.
    public var note: String?

    /// Creates a rule.
    ///
    /// - Parameters:
    ///   - role: What the rule allows.
    ///   - locks: The patterns of lock names, if the rule is limited to some.
    ///   - caches: The patterns of cache names, if the rule is limited to some.
    ///   - networks: The networks from which the rule applies, or `nil` for any address.
    ///   - note: A comment for people.
    public init(
        _ role: AccessRole,
        locks: [ResourcePattern]? = nil,
        caches: [ResourcePattern]? = nil,
        networks: [IPNetwork]? = nil,
        note: String? = nil
    ) {
        self.role = role
        self.locks = locks
        self.caches = caches
        self.networks = networks
        self.note = note
    }

    /// Whether the rule applies to all names.
    var appliesToAllNames: Bool { self.locks == nil && self.caches == nil }

    /// Whether the rule applies to a name with one of these patterns.
    func applies(to name: String, patterns: [ResourcePattern]?) -> Bool {
        self.appliesToAllNames || patterns?.contains { $0.matches(text: name) } ?? false
    }

    /// Whether the rule applies to the cache of a lock, whose name and key can both contain slashes.
    func applies(toCacheAt path: [String]) -> Bool {
        self.appliesToAllNames
            || (self.caches ?? []).contains { pattern in
                let parts = pattern.description.utf8.count { $0 == UInt8(ascii: "/") } + 1
                return parts < path.count && pattern.matches(text: path.prefix(parts).joined(separator: "/"))
            }
    }

    /// Whether the rule applies to a caller.
    ///
    /// A caller without an address uses a Unix socket. Only rules for any address apply to it.
    func applies(to address: IPAddress?) -> Bool {
        guard let networks = self.networks else { return true }
        guard let address else { return false }
        return networks.contains { $0.contains(address) }
    }
}
