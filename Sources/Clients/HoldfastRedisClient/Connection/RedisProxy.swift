// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// What a proxy that reads commands, such as Envoy, does differently from a server.
///
/// It keeps the connection of its client while a server is away, and answers some commands itself.
package enum RedisProxy {
    /// The refusal of caches, which have to notice when a server comes back with older data.
    package static let hidesServer = LockError(
        .storeRefused,
        "a proxy such as Envoy answers TIME or INFO in place of Redis, so shared caches could not notice a restore; "
            + "give them the address of Redis itself, or of a TCP proxy"
    )

    /// The refusal of a listing.
    static let splitsListing = LockError(
        .storeRefused,
        "a proxy or a cluster spreads the keys over several Redis servers, so a listing would be incomplete; "
            + "list each server by its own address, or write redis+cluster://HOST:PORT"
    )

    /// The beginnings of the errors that Envoy sends when a server has not answered.
    private static let outages = ["upstream failure", "upstream protocol error", "no upstream host", "finished with "]

    /// Returns the outage that an error reply stands for; `nil` if it is the answer of a server.
    static func outage(in line: String, adding consequence: String = "") -> LockError? {
        guard let said = Self.outages.first(where: line.hasPrefix) else { return nil }
        let cause = said == "finished with " ? "some servers have failed" : said
        return LockError(.storeUnavailable, "the proxy got no answer from Redis (\(cause))\(consequence)")
    }
}

extension RedisReply {
    /// The reply as the outcome of a command, which is unknown after an outage behind a proxy.
    var outcome: CommandConnection.Outcome {
        guard case .error(let line) = self, let outage = RedisProxy.outage(in: line, adding: "; the outcome is unknown")
        else { return .success(self) }
        return .failure(outage)
    }
}
