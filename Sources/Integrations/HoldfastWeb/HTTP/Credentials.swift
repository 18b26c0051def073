// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || HTTPClient || Vapor
package import HTTPTypes
import HoldfastCore

/// The parts of a request that tell who sends it.
package enum Credentials {
    /// The request headers that contain credentials, unless a configuration names others.
    package static let headers: [HTTPField.Name] =
        [.authorization, .cookie, .proxyAuthorization]
        + [
            "X-API-Key", "API-Key", "ApiKey", "X-Auth-Token", "X-Access-Token", "X-API-Token", "X-Session-Token",
            "Private-Token", "X-Goog-API-Key", "X-Amz-Security-Token", "X-Vault-Token", "Ocp-Apim-Subscription-Key",
        ]
        .map { HTTPField.Name(valid: $0) }

    /// Returns a name for values that may be secret, for use in a key, a tag or the name of a lock.
    ///
    /// - Parameter parts: The values. Their order and their boundaries are part of the hash.
    /// - Returns: A SHA-256 hash as 64 hexadecimal digits, which is the same in every process.
    package static func digest(of parts: [String]) -> String {
        Hex.text(of: SHA256.hash(parts.flatMap { Array("\($0.utf8.count):\($0)".utf8) }))
    }
}
#endif
