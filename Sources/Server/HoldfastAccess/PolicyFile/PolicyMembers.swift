// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// The members of an object in a policy, which are taken out one by one, so that unknown ones remain.
struct PolicyMembers {
    /// What the object describes, with its article.
    private let subject: String
    private let line: Int
    private var members: [LocatedJSON.Member]
    /// The names that were asked for.
    private var known: [String] = []

    /// Begins to read an object.
    ///
    /// - Parameters:
    ///   - json: The value.
    ///   - subject: What it describes, for errors: `a rule`.
    /// - Throws: ``AccessPolicyError`` if the value is not an object.
    init(_ json: LocatedJSON, of subject: String) throws(AccessPolicyError) {
        guard case .object(let members) = json.value else {
            throw AccessPolicyError("\(subject) is an object in braces: { … }", line: json.line)
        }
        (self.subject, self.line, self.members) = (subject, json.line, members)
    }

    /// Takes a member out; `nil` if it is missing.
    ///
    /// `null` is not the same as a missing member: a limit without a value must not become no limit.
    mutating func take(_ name: String) -> LocatedJSON? {
        self.known.append(name)
        guard let index = self.members.firstIndex(where: { $0.name == name }) else { return nil }
        return self.members.remove(at: index).value
    }

    /// Takes a string out, and converts it.
    mutating func string<Result>(
        _ name: String,
        as convert: (String) throws(AccessPolicyError) -> Result
    ) throws(AccessPolicyError) -> Result? {
        guard let json = self.take(name) else { return nil }
        return try Self.converted(json, named: name, convert)
    }

    /// Takes a list of strings out, and converts each; a single string is a list of one.
    mutating func strings<Result>(
        _ name: String,
        as convert: (String) throws(AccessPolicyError) -> Result
    ) throws(AccessPolicyError) -> [Result]? {
        guard let json = self.take(name) else { return nil }
        var results: [Result] = []
        for element in json.elements { results.append(try Self.converted(element, named: name, convert)) }
        return results
    }

    private static func converted<Result>(
        _ json: LocatedJSON,
        named name: String,
        _ convert: (String) throws(AccessPolicyError) -> Result
    ) throws(AccessPolicyError) -> Result {
        guard case .string(let text) = json.value else {
            throw AccessPolicyError("'\(name)' needs text in quotation marks", line: json.line)
        }
        do { return try convert(text) } catch { throw error.located(line: json.line) }
    }

    /// Takes a time out.
    mutating func time(_ name: String) throws(AccessPolicyError) -> Date? {
        try self.string(name) { text throws(AccessPolicyError) in
            // A day without a time means its end.
            let full = text.utf8.count == 10 ? text + "T23:59:59Z" : text
            guard let time = Self.time(full) else {
                throw AccessPolicyError("'\(name)' needs a time, such as 2027-01-31T12:00:00Z or 2027-01-31")
            }
            return time
        }
    }

    /// Reads a time with its zone; `nil` for one that does not exist, which Foundation reads as a later one.
    private static func time(_ text: String) -> Date? {
        let local = text.prefix(19)
        guard let time = try? Date("\(local)Z", strategy: .iso8601), time.formatted(.iso8601) == "\(local)Z" else {
            return nil
        }
        var zone = text.dropFirst(19)
        if zone.first == "." { zone = zone.dropFirst().drop(while: Self.isDigit) }
        guard ["Z", "+00:00", "-00:00"].contains(String(zone.map { Self.isDigit($0) ? "0" : $0 })) else { return nil }
        return try? Date("\(local)\(zone)", strategy: .iso8601)
    }

    private static func isDigit(_ character: Character) -> Bool { ("0"..."9").contains(character) }

    /// Checks that nothing is left.
    ///
    /// - Throws: ``AccessPolicyError`` with the line and the name of an unknown member.
    func end() throws(AccessPolicyError) {
        guard let member = self.members.first else { return }
        throw AccessPolicyError(
            "\(self.subject) has no member \(AccessPolicyError.quoted(member.name)), only: "
                + self.known.joined(separator: ", "),
            line: member.line
        )
    }

    /// An error about the whole object.
    func failure(_ message: String) -> AccessPolicyError { AccessPolicyError(message, line: self.line) }
}

extension LocatedJSON {
    /// The elements of a list; any other value is a list of one.
    var elements: [LocatedJSON] {
        guard case .list(let elements) = self.value else { return [self] }
        return elements
    }
}
