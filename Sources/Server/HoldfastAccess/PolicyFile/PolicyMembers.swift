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
        if case .null = json.value {
            throw AccessPolicyError("'\(name)' is null; give it a value, or leave it out", line: json.line)
        }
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
                throw AccessPolicyError(
                    "'\(name)' needs a time with its zone, such as 2027-01-31T12:00:00Z, or a day, such as 2027-01-31"
                )
            }
            return time
        }
    }

    /// Reads a time with its zone, as ISO 8601, SQL and Swift write it.
    private static func time(_ text: String) -> Date? {
        let form =
            /(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d)(?:(:\d\d)(?:[.,]\d+)?)? ?(?:Z|UTC|GMT|([+-](?:[01]\d|2[0-3]))(?::?([0-5]\d))?)/
        guard let (_, day, minute, second, zoneHours, zoneMinutes) = text.wholeMatch(of: form.ignoresCase())?.output
        else { return nil }
        let local = "\(day)T\(minute)\(second ?? ":00")"
        // Foundation reads a time that does not exist as a later one.
        guard (try? Date("\(local)Z", strategy: .iso8601))?.formatted(.iso8601) == "\(local)Z" else { return nil }
        return try? Date("\(local)\(zoneHours ?? "+00"):\(zoneMinutes ?? "00")", strategy: .iso8601)
    }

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
