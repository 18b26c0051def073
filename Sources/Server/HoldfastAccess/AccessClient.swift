// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import HoldfastSystem

/// A client that the server has recognised, with the rules that apply to it.
///
/// ```swift
/// guard client.allows(.lock, lock: "ci/deploy") else { return forbidden }
/// let visible = page.resources.filter { client.allows(.seeNames, lock: $0.resource) }
/// ```
public struct AccessClient: Sendable, Hashable {
    /// The name in the policy.
    public let name: String
    /// The rules that apply to the address of the client.
    public let rules: [AccessRule]

    /// Creates a client.
    ///
    /// - Parameters:
    ///   - name: The name for logs.
    ///   - rules: What the client may do.
    public init(name: String, rules: [AccessRule]) {
        self.name = name
        self.rules = rules
    }

    /// Whoever calls a server that has no policy and answers only on its own machine: everything but values and tokens.
    public static let local = AccessClient(name: "local", rules: [AccessRule(.operator), AccessRule(.scraper)])

    /// Returns whether the client may do something with a lock.
    ///
    /// The locks `cache/NAME/KEY` and `cache-write/NAME/KEY` can be seen, taken and revoked only with that right to the cache.
    /// Both names can contain slashes. `cache/a/b/c` may belong to the cache `a/b`, so a right to `a` alone is not enough.
    ///
    /// - Parameters:
    ///   - permission: What it wants to do.
    ///   - lock: The name of the lock.
    /// - Returns: Whether one of the rules allows it.
    public func allows(_ permission: AccessPermission, lock: Resource) -> Bool {
        let rules = self.rules(for: permission)
        guard rules.contains(where: { $0.applies(to: lock.name, patterns: $0.locks) }) else { return false }
        guard let path = lock.cachePath else { return true }
        guard rules.contains(where: { $0.applies(toCacheAt: path) }) else { return false }
        let isAllowed = (1..<path.count).map { count in
            self.allows(permission, cache: path.prefix(count).joined(separator: "/"))
        }
        return !isAllowed.drop { !$0 }.contains(false)
    }

    /// Returns whether the client may do something with a cache.
    ///
    /// - Parameters:
    ///   - permission: What it wants to do.
    ///   - cache: The name of the cache.
    /// - Returns: Whether one of the rules allows it.
    public func allows(_ permission: AccessPermission, cache: String) -> Bool {
        self.rules(for: permission).contains { $0.applies(to: cache, patterns: $0.caches) }
    }

    /// Returns whether the client may do something with the whole server: with all locks and all caches.
    ///
    /// - Parameter permission: What it wants to do.
    /// - Returns: Whether a rule without patterns allows it.
    public func allows(_ permission: AccessPermission) -> Bool {
        self.rules(for: permission).contains(where: \.appliesToAllNames)
    }

    /// Returns whether the client may do something with some names at least.
    ///
    /// It tells a list that must be filtered from one that is refused. Ask again for each name.
    ///
    /// - Parameter permission: What the client wants to do.
    /// - Returns: Whether a rule allows it for any name.
    public func allowsSome(_ permission: AccessPermission) -> Bool {
        AccessPermission.ofServer.contains(permission)
            ? self.allows(permission) : !self.rules(for: permission).isEmpty
    }

    private func rules(for permission: AccessPermission) -> [AccessRule] {
        self.rules.filter { $0.role.permissions.contains(permission) }
    }
}
