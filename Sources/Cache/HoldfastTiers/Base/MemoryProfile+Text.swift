// SPDX-License-Identifier: Apache-2.0

package import HoldfastSystem

extension MemoryProfile: CustomStringConvertible {
    /// The profile as lines and tables for a terminal.
    public var description: String {
        let capacity =
            switch self.capacity.unit {
            case .entries: "\(self.capacity.limit) entries"
            case .weight: "a weight of \(self.capacity.limit)"
            case .bytes: ByteText.text(self.capacity.limit)
            }
        var lines = [
            "\(TerminalText.escaped(self.cache)): \(ByteText.text(self.bytes)) in \(self.entries) entries, "
                + "capacity \(capacity)" + (self.isSampled ? ", from a sample of \(self.examined)" : "")
        ]
        if self.incomplete > 0 {
            lines.append("  \(self.incomplete) of \(self.examined) entries may be larger; see MemorySized")
        }
        var groups = TextTable([("GROUP", .left), ("ENTRIES", .right), ("BYTES", .right)])
        for group in self.groups { groups.append([group.name, "\(group.entries)", ByteText.text(group.bytes)]) }
        var largest = TextTable([("LARGEST", .left), ("BYTES", .right)])
        for entry in self.largest { largest.append([entry.key, ByteText.text(entry.bytes)]) }
        for table in [groups, largest] where !table.isEmpty { lines += table.lines(style: .plain).map { "  " + $0 } }
        return lines.joined(separator: "\n")
    }
}

extension MemoryProfile {
    /// The profile as JSON.
    package var json: JSONValue {
        let capacity: JSONObject = [
            "limit": .integer(Int64(self.capacity.limit)), "unit": .string(self.capacity.unit.rawValue),
        ]
        return .object([
            "cache": .string(self.cache), "entries": .integer(Int64(self.entries)),
            "bytes": .integer(Int64(self.bytes)), "capacity": .object(capacity),
            "examined": .integer(Int64(self.examined)), "incomplete": .integer(Int64(self.incomplete)),
            "groups": .array(self.groups.map(\.json)), "largest": .array(self.largest.map(\.json)),
        ])
    }

    /// Reads what ``json`` wrote; `nil` if it is something else.
    ///
    /// Ignores unknown members, and cuts lists and strings to their limits.
    package init?(json: JSONText) {
        guard let document = try? JSONDocument(json.bytes, rules: Self.rules),
            let profile = document.withView({ Self.read(Members($0, of: 0)) })
        else { return nil }
        self = profile
    }

    private static var rules: JSONRules { JSONRules(maximumDepth: 16) }

    private static func read(_ members: Members) -> MemoryProfile? {
        guard let cache = members.string("cache"), let entries = members.number("entries"),
            let bytes = members.number("bytes"), let examined = members.number("examined"),
            let capacity = members.object("capacity"), let limit = capacity.number("limit", upTo: .max),
            let unit = capacity.string("unit").flatMap(CacheCapacity.Unit.init),
            let groups = members.list("groups", limit: CacheLimits.maximumGroups + 1, read: Group.init),
            let largest = members.list("largest", limit: Self.maximumLargest, read: Entry.init)
        else { return nil }
        var profile = MemoryProfile(
            cache: cache.cut(to: CacheLimits.maximumNamespace),
            capacity: CacheCapacity(limit: limit, unit: unit)
        )
        profile.entries = entries
        profile.bytes = bytes
        profile.examined = examined
        profile.incomplete = members.number("incomplete") ?? 0
        profile.groups = groups
        profile.largest = largest
        return profile
    }
}

extension MemoryProfile.Group {
    /// The group as JSON.
    package var json: JSONValue {
        .object([
            "name": .string(self.name), "entries": .integer(Int64(self.entries)), "bytes": .integer(Int64(self.bytes)),
        ])
    }

    fileprivate init?(_ members: Members) {
        guard let name = members.string("name"), let entries = members.number("entries"),
            let bytes = members.number("bytes")
        else { return nil }
        self.init(name: name.cut(to: KeyGroup.longestName), entries: entries, bytes: bytes)
    }
}

extension MemoryProfile.Entry {
    /// The entry as JSON.
    package var json: JSONValue { .object(["key": .string(self.key), "bytes": .integer(Int64(self.bytes))]) }

    fileprivate init?(_ members: Members) {
        guard let key = members.string("key"), let bytes = members.number("bytes") else { return nil }
        self.init(key: key, bytes: bytes)
    }
}

/// The members of an object in a document; none if the value is not an object.
private struct Members {
    private let view: JSONView
    private let names: [Int]

    init(_ view: JSONView, of index: Int) {
        self.view = view
        self.names = view[index].kind == .object ? view.children(of: index) : []
    }

    private func value(_ name: String, of kind: JSONEntry.Kind) -> Int? {
        self.names.first { self.view.string(at: $0) == name && self.view[$0 + 1].kind == kind }.map { $0 + 1 }
    }

    func string(_ name: String) -> String? { self.value(name, of: .string).map(self.view.string) }

    func object(_ name: String) -> Members? { self.value(name, of: .object).map { Members(self.view, of: $0) } }

    /// A whole number from 0, cut to a limit that leaves room to add up those of many processes.
    func number(_ name: String, upTo limit: Int = 1 << 50) -> Int? {
        guard let index = self.value(name, of: .number),
            let number = Int(String(decoding: self.view.content(of: self.view[index]), as: UTF8.self)), number >= 0
        else { return nil }
        return min(number, limit)
    }

    func list<Element>(_ name: String, limit: Int, read: (Members) -> Element?) -> [Element]? {
        guard let indices = self.value(name, of: .array).map(self.view.children)?.prefix(limit) else { return nil }
        let elements = indices.compactMap { read(Members(self.view, of: $0)) }
        return elements.count == indices.count ? elements : nil
    }
}
