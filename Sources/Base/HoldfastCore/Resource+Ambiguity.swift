// SPDX-License-Identifier: Apache-2.0

extension Resource {
    /// Why the literal of a name can give that name to different things.
    ///
    /// A lock with such a name only waits more than it has to, but `once` would skip work.
    package enum Ambiguity: Sendable {
        /// A part is `nil` or empty.
        case missingValue
        /// A part describes itself by its type, address or size, as most objects and `Data` do, or by its second.
        case undescribedValue
        /// The literal is a valid name, and also what an invalid one is escaped to.
        case looksEscaped

        /// How deep the members of a value are looked at.
        private static let deepestMember = 8

        /// Examines a value of an interpolation; `nil` if its description tells it from other values.
        init?(of value: Any, depth: Int = 0) {
            let mirror = Mirror(reflecting: value)
            let isContainer = [.optional, .collection, .set, .dictionary].contains(mirror.displayStyle)
            let found: Ambiguity?
            if let name = value as? Resource {
                found = name.ambiguity
            } else if mirror.displayStyle == .optional || isContainer && depth == 0, mirror.children.isEmpty {
                found = .missingValue
            } else if Self.isDateWithFraction(mirror) {
                found = .undescribedValue
            } else if !isContainer, Self.hasDescription(value) {
                found = !(value is any StringProtocol) && Self.isPlaceholder("\(value)") ? .undescribedValue : nil
            } else if mirror.displayStyle == .class || "\(value)" == "(Function)" {
                found = .undescribedValue
            } else {
                found = depth < Self.deepestMember ? Self.ofMembers(in: mirror, depth: depth + 1) : nil
            }
            guard let found else { return nil }
            self = found
        }

        /// A value with several members may lack some of them, as a key with an optional part does.
        private static func ofMembers(in mirror: Mirror, depth: Int) -> Ambiguity? {
            let members = mirror.children.map { Ambiguity(of: $0.value, depth: depth) }
            if members.contains(.undescribedValue) { return .undescribedValue }
            return members.allSatisfy { $0 == .missingValue } ? members.first ?? nil : nil
        }

        /// The description of Foundation's `Date` leaves fractions of a second out.
        private static func isDateWithFraction(_ mirror: Mirror) -> Bool {
            guard let seconds = mirror.descendant("timeIntervalSinceReferenceDate") as? Double else { return false }
            return seconds != seconds.rounded()
        }

        private static func hasDescription(_ value: Any) -> Bool {
            value is any CustomStringConvertible || value is any CustomDebugStringConvertible
                || value is any TextOutputStreamable
        }

        /// Returns whether a description is that of Foundation's `Data`, `NSNull` or `NSObject`.
        private static func isPlaceholder(_ text: String) -> Bool {
            let words = text.split(separator: " ")
            if words.count == 2, Int(words[0]) != nil, words[1] == "bytes" { return true }
            return text.hasPrefix("<") && text.hasSuffix(">") && (text == "<null>" || text.contains(": 0x"))
        }
    }

    /// Throws unless the name tells its subject from all others.
    ///
    /// - Throws: ``LockError`` with code ``LockError/Code/invalidResource``.
    package func checkUnambiguous() throws(LockError) {
        guard let ambiguity = self.ambiguity else { return }
        let problem =
            switch ambiguity {
            case .missingValue: "was made from nil or an empty id, so all work without an id has it; check the id first"
            case .undescribedValue:
                "was made from a value whose description does not tell it from others; interpolate its id as text"
            case .looksEscaped:
                "is also what another text is escaped to; make it with Resource(escaping:), or with try Resource(text) "
                    + "to refuse that other text"
            }
        throw LockError(.invalidResource, "the name '\(self.name)' \(problem)")
    }
}
