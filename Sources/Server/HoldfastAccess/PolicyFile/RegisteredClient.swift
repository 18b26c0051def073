// SPDX-License-Identifier: Apache-2.0

package import HoldfastSystem

/// A client in a policy: how it proves who it is, and what it may do.
package struct RegisteredClient: Sendable, Hashable {
    /// The hash of a token.
    package struct StoredToken: Sendable, Hashable {
        /// The SHA-256 hash of the whole token.
        let hash: [UInt8]
        /// When the token was made, if the file says so.
        package var created: Date?
        /// The end of the token, if it has one.
        package var expires: Date?
        /// A remark of people.
        package var note: String?

        /// Whether the token has ended.
        package func hasExpired(at now: Date) -> Bool { self.expires.map { $0 <= now } ?? false }
    }

    /// The name, which is a part of its tokens.
    package let name: String
    /// The tokens, the newest last.
    ///
    /// Several are valid at a time while one replaces another.
    package var tokens: [StoredToken] = []
    /// The names in client certificates that mean this client.
    package var certificates: [String] = []
    /// What the client may do.
    package var rules: [AccessRule]
    /// A remark of people.
    package var note: String?
}
