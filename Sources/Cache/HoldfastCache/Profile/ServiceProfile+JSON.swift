// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
package import HoldfastSystem

/// The form in which profiles travel between processes.
extension ServiceProfile {
    /// The most bytes of ``json``, 1 MiB.
    public static let maximumJSONBytes = 1 << 20
    /// Changes only with what a reader of an earlier version would misunderstand; new members do not change it.
    private static let version = 1

    // MARK: - Writing

    /// The profile as one line of JSON; a profile above ``maximumJSONBytes`` is truncated.
    public var json: String { self.jsonValue.text }

    /// The same as ``json``, as a part of another value.
    package var jsonValue: JSONValue { self.fitting(bytes: Self.maximumJSONBytes).wholeJSON }

    /// Returns the profile with so few rows that its JSON has at most a number of bytes.
    ///
    /// Small groups are folded into `other` first, which keeps the sums. Only then are the smallest caches left out.
    package func fitting(bytes: Int) -> ServiceProfile {
        var profile = self
        var groups = TimeProfile.maximumGroups
        var rows = max(self.memory.count, self.time.rows.count, self.processes.count, self.network.rows.count)
        while groups > 0 || rows > 0, profile.wholeJSON.text.utf8.count > bytes {
            profile.isTruncated = true
            guard groups == 0 else {
                groups /= 2
                profile.time = TimeProfile(adding: profile.time.rows, groups: groups)
                profile.memory = profile.memory.map { $0.folded(to: groups) }
                continue
            }
            rows /= 2
            profile.memory = profile.memory.sorted { $0.bytes > $1.bytes }.prefix(rows).sorted { $0.cache < $1.cache }
            profile.time.rows = Array(profile.time.rows.prefix(rows))
            profile.network.rows = Array(profile.network.rows.prefix(rows))
            profile.processes = Array(profile.processes.prefix(rows))
        }
        return profile
    }

    private var wholeJSON: JSONValue {
        let time = self.time.rows.map { row in
            JSONValue.object([
                "cache": .optional(row.cache), "group": .string(row.group), "step": .string(row.step.rawValue),
                "count": .integer(Int64(row.count)), "total_s": .seconds(row.total), "longest_s": .seconds(row.longest),
            ])
        }
        let network = self.network.rows.map { row in
            JSONValue.object([
                "client": .string(row.client), "commands": .integer(Int64(row.commands)),
                "round_trips": .integer(Int64(row.roundTrips)), "sent_bytes": .integer(Int64(row.sentBytes)),
                "received_bytes": .integer(Int64(row.receivedBytes)), "estimated": .bool(row.isEstimated),
            ])
        }
        return .object([
            "version": .integer(Int64(Self.version)), "processes": .array(self.processes.map(JSONValue.string)),
            "duration_s": .seconds(self.duration), "truncated": .bool(self.isTruncated),
            "memory": .array(self.memory.map(\.json)), "time": .array(time), "network": .array(network),
        ])
    }

    // MARK: - Reading

    /// Reads the JSON of a profile, and ignores members that it does not know.
    ///
    /// Fails if the JSON is damaged, of another version, or above ``maximumJSONBytes``.
    ///
    /// - Parameter json: The value of ``json``.
    public init?(json: String) {
        guard json.utf8.count <= Self.maximumJSONBytes, let text = JSONText(json.utf8) else { return nil }
        self.init(json: text)
    }

    /// Reads a profile that is a part of another value.
    package init?(json: JSONText) {
        guard json.bytes.count <= Self.maximumJSONBytes, let object = Members(json),
            object.count("version") == Self.version, let processes = object.values["processes"]?.strings,
            let duration = object.duration("duration_s"),
            let memory = object.list("memory", of: MemoryProfile.init(json:)),
            let time = object.list("time", of: Self.timeRow), let network = object.list("network", of: Self.networkRow)
        else { return nil }
        self.init(adding: [])
        (self.processes, self.duration, self.memory) = (processes, duration, memory)
        (self.time, self.network) = (TimeProfile(adding: time), NetworkProfile(adding: network))
        self.isTruncated = object.isTrue("truncated")
    }

    private static func timeRow(_ json: JSONText) -> TimeProfile.Row? {
        guard let object = Members(json), let cache = object.values["cache"],
            cache.string != nil || cache.text == "null",
            let group = object.values["group"]?.string,
            let step = object.values["step"]?.string, let count = object.count("count"),
            let total = object.duration("total_s"), let longest = object.duration("longest_s")
        else { return nil }
        var row = TimeProfile.Row(cache: cache.string, group: group, step: .init(rawValue: step), duration: total)
        (row.count, row.longest) = (count, longest)
        return row
    }

    private static func networkRow(_ json: JSONText) -> NetworkProfile.Row? {
        guard let object = Members(json), let client = object.values["client"]?.string,
            let commands = object.count("commands"), let roundTrips = object.count("round_trips"),
            let sent = object.count("sent_bytes"), let received = object.count("received_bytes")
        else { return nil }
        var row = NetworkProfile.Row(client: client)
        (row.commands, row.roundTrips, row.sentBytes, row.receivedBytes) = (commands, roundTrips, sent, received)
        row.isEstimated = object.isTrue("estimated")
        return row
    }
}

/// The members of a JSON object; each function returns `nil` for a member that is missing or out of range.
private struct Members {
    let values: [String: JSONText]

    init?(_ json: JSONText) {
        guard let members = json.members else { return nil }
        self.values = Dictionary(members.map { ($0.name, $0.value) }) { $1 }
    }

    func isTrue(_ name: String) -> Bool { self.values[name]?.text == "true" }

    func count(_ name: String) -> Int? { self.values[name].flatMap { Int($0.text) }.flatMap { $0 < 0 ? nil : $0 } }

    func duration(_ name: String) -> Duration? {
        guard let seconds = self.values[name].flatMap({ Double($0.text) }),
            (0...JSONValue.mostSeconds).contains(seconds)
        else { return nil }
        return .nanoseconds(Int64((seconds * 1e9).rounded()))
    }

    func list<Element>(_ name: String, of read: (JSONText) -> Element?) -> [Element]? {
        guard let elements = self.values[name]?.elements else { return nil }
        let list = elements.compactMap(read)
        return list.count == elements.count ? list : nil
    }
}

extension JSONValue {
    /// The nanoseconds of so many seconds still fit into 64 bits.
    fileprivate static let mostSeconds = 9e9

    fileprivate static func seconds(_ duration: Duration) -> JSONValue {
        .decimal(min(max(duration.inSeconds, 0), Self.mostSeconds), places: 9)
    }
}

extension MemoryProfile {
    /// Returns the profile with at most so many largest entries, and so many groups besides `other`.
    fileprivate func folded(to limit: Int) -> MemoryProfile {
        var (profile, sizes) = (self, GroupSizes())
        for (index, group) in self.groups.enumerated() {
            sizes.add(index < limit ? group.name : CacheLimits.otherGroup, entries: group.entries, bytes: group.bytes)
        }
        (profile.groups, profile.largest) = (sizes.groups, Array(self.largest.prefix(limit)))
        return profile
    }
}
