// SPDX-License-Identifier: Apache-2.0

/// How long the values of a partner are fresh.
///
/// Redis deletes a value of Holdfast as soon as it is no longer fresh, because the partner would go on reading it.
public struct PythonExpiryRule: Sendable, Hashable {
    /// How long a value is fresh after its write, whatever its end on the server; `nil` if only the server decides.
    ///
    /// This is the `expiration_time` of a region of dogpile.cache. Other libraries do not store the time of the write.
    public var lifeAfterWrite: Duration?
    /// How long a value is fresh that has no end on the server.
    ///
    /// Counts from its write, or if the partner does not store that, from each read of the tier.
    public var unlimitedLife: Duration

    /// Creates a rule.
    ///
    /// - Parameters:
    ///   - lifeAfterWrite: How long a value is fresh after its write; `nil` if only the server decides.
    ///   - unlimitedLife: How long a value is fresh that has no end on the server.
    public init(lifeAfterWrite: Duration? = nil, unlimitedLife: Duration = .seconds(300)) {
        self.lifeAfterWrite = lifeAfterWrite
        self.unlimitedLife = unlimitedLife
    }

    /// How long a value of the partner stays fresh.
    ///
    /// - Parameters:
    ///   - ttl: Its remaining TTL on the server; `nil` without an end.
    ///   - age: The time since its write; `nil` if unknown.
    /// - Returns: The time, zero if it is over.
    func remaining(onServer ttl: Duration?, since age: Duration?) -> Duration {
        let onServer = ttl ?? self.unlimitedLife - (age ?? .zero)
        guard let lifeAfterWrite, let age else { return max(.zero, onServer) }
        return max(.zero, min(onServer, lifeAfterWrite - age))
    }
}
