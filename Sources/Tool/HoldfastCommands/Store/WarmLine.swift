// SPDX-License-Identifier: Apache-2.0

package import HoldfastOperators
import HoldfastSystem
import HoldfastTiers

/// A line of the input of `holdfast cache warm`: `{"key":…,"value":…,"ttl":"5m","tags":[…]}`.
package enum WarmLine {
    /// The problem of a line; never contains its text.
    package struct Problem: Error, CustomStringConvertible {
        /// The problem in a few words.
        package let description: String
        /// The number of lines between the beginning of the object and the problem.
        package var lines = 0
    }

    /// The maximum length of a line in bytes: the largest value with each character escaped, and the other members.
    package static let limit = CacheLimits.largestValue * 6 + 65_536

    /// Reads a line.
    ///
    /// - Parameters:
    ///   - line: The bytes of the line.
    ///   - namespace: The name of the cache.
    ///   - encode: Converts the value from JSON to the bytes of its codec.
    /// - Returns: The entry to write.
    /// - Throws: ``Problem``.
    package static func draft(
        _ line: [UInt8],
        in namespace: String,
        encode: ([UInt8]) throws -> [UInt8] = { $0 }
    ) throws(Problem) -> TierEditor.Draft {
        // Joined files can have a byte order mark in the middle.
        let line = JSONCheck.hasMark(line) ? Array(line.dropFirst(3)) : line
        if let fault = JSONCheck.fault(in: line) {
            throw Problem(
                description: "it is \(fault.verdict), column \(fault.column): \(fault.cause)",
                lines: fault.line - 1
            )
        }
        guard let json = JSONText(line) else { throw Problem(description: "it is not JSON") }
        guard let members = json.members else { throw Problem(description: "it is not an object") }
        var (key, value): (String?, JSONText?) = (nil, nil)
        var draft = TierEditor.Draft(key: "", value: [])
        var names = Set<String>()
        for (name, member) in members {
            guard names.insert(name).inserted else { throw Problem(description: "a member appears twice") }
            switch name {
            case "key":
                key = Self.name(member)
                if key == nil { throw Problem(description: "its key is not a string or a whole number such as 42") }
            case "value": value = member
            case "ttl": draft.timeToLive = try Self.duration(member)
            case "tags": draft.tags = try Self.tags(member)
            // A misspelled member must not be ignored: the entry would have no time to live.
            default: throw Problem(description: "it has a member other than key, value, ttl and tags")
            }
        }
        guard let key else { throw Problem(description: "it has no key") }
        guard let value else { throw Problem(description: "it has no value") }
        do {
            (draft.key, draft.value) = (UnicodeNormalization.nfc(key), try encode(value.bytes))
            try draft.validate(in: namespace)
        } catch {
            throw Problem(description: (error as? CacheError)?.message ?? "\(error)")
        }
        return draft
    }

    /// Reads a string, or a whole number as a cache spells it; `42.0` can be a number that has lost digits.
    private static func name(_ member: JSONText) -> String? {
        if let text = member.string { return text }
        let digits = member.bytes.drop { $0 == UInt8(ascii: "-") }
        return digits.allSatisfy { (UInt8(ascii: "0")...UInt8(ascii: "9")).contains($0) } ? member.line : nil
    }

    private static func duration(_ member: JSONText) throws(Problem) -> Duration? {
        if member.line == "null" { return nil }
        guard let duration = try? DurationText.parse(member.string ?? member.line) else {
            throw Problem(description: #"its ttl is not a duration such as "5m", or a number of seconds"#)
        }
        return duration
    }

    private static func tags(_ member: JSONText) throws(Problem) -> [String] {
        if member.line == "null" { return [] }
        guard let elements = member.elements, case let tags = elements.compactMap(Self.name),
            tags.count == elements.count
        else { throw Problem(description: "its tags are not a list of strings or whole numbers") }
        return tags
    }
}
