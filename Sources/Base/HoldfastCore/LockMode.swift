// SPDX-License-Identifier: Apache-2.0

/// The mode of a lock, which determines which other holders it admits.
public enum LockMode: Sendable, Hashable, Codable {
    /// For reading.
    ///
    /// Admits any number of other shared holders and at most one ``update`` holder.
    case shared
    /// For reading with the option to upgrade to ``exclusive`` later.
    ///
    /// Admits shared holders only.
    case update
    /// For writing.
    ///
    /// Admits no other holder.
    case exclusive
    /// One of `count` permits of a semaphore, at least 1.
    ///
    /// All users of a resource must use the same count. The store uses the count in each request.
    case permit(of: Int)

    /// Returns whether a request with this mode can be granted beside the present holders.
    ///
    /// - Parameter held: The modes of the present holders; empty when the resource is free.
    /// - Returns: Whether the request is compatible with all of them.
    public func isCompatible(with held: some Collection<LockMode>) -> Bool {
        switch self {
        case .exclusive: held.isEmpty
        case .shared: held.allSatisfy { $0 == .shared || $0 == .update }
        case .update: held.allSatisfy { $0 == .shared }
        case .permit(of: let count): held.count < count && held.allSatisfy(\.isPermit)
        }
    }

    /// Whether this is a permit of a semaphore.
    public var isPermit: Bool {
        if case .permit = self { true } else { false }
    }

    /// The mode without its parameter.
    public var kind: Kind {
        switch self {
        case .shared: .shared
        case .update: .update
        case .exclusive: .exclusive
        case .permit: .permit
        }
    }

    /// The name of a mode without its parameter, used in capabilities and metrics.
    public enum Kind: String, Sendable, Hashable, Codable, CaseIterable {
        /// See ``LockMode/shared``.
        case shared
        /// See ``LockMode/update``.
        case update
        /// See ``LockMode/exclusive``.
        case exclusive
        /// See ``LockMode/permit(of:)``.
        case permit

        /// A number for hashing.
        ///
        /// It is faster to hash than the name, and each request is checked against the store's modes.
        private var number: Int {
            switch self {
            case .shared: 0
            case .update: 1
            case .exclusive: 2
            case .permit: 3
            }
        }

        /// Hashes the case.
        public func hash(into hasher: inout Hasher) { hasher.combine(self.number) }

        /// Returns the hash without a second round of mixing.
        ///
        /// No outside input determines the members of a set of modes, so collisions cannot be provoked.
        public func _rawHashValue(seed: Int) -> Int { self.number ^ seed }
    }
}

extension LockMode: LosslessStringConvertible {
    /// The mode as text: `shared`, `update`, `exclusive` or `permit:N`.
    public var description: String {
        if case .permit(of: let count) = self { "permit:\(count)" } else { self.kind.rawValue }
    }

    /// Parses the text form in ``description``.
    public init?(_ description: String) {
        switch description {
        case "shared": self = .shared
        case "update": self = .update
        case "exclusive": self = .exclusive
        default:
            guard description.hasPrefix("permit:"), let count = Int(description.dropFirst(7)), count >= 1 else {
                return nil
            }
            self = .permit(of: count)
        }
    }

    /// Decodes the mode from a single string.
    public init(from decoder: any Decoder) throws {
        let container = try decoder.singleValueContainer()
        let text = try container.decode(String.self)
        guard let mode = LockMode(text) else {
            throw DecodingError.dataCorruptedError(in: container, debugDescription: "not a lock mode: \(text)")
        }
        self = mode
    }

    /// Encodes the mode as a single string.
    public func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        try container.encode(self.description)
    }
}

extension LockMode {
    /// Returns whether a holder of this mode has all the rights of a holder of the other mode.
    package func covers(_ other: LockMode) -> Bool {
        switch (self, other) {
        case (.exclusive, .exclusive), (.exclusive, .update), (.exclusive, .shared): true
        case (.update, .update), (.update, .shared), (.shared, .shared): true
        case (_, _): false
        }
    }
}
