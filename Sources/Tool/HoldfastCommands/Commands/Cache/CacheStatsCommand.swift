// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import HoldfastCache
import HoldfastConsole
import HoldfastCore
import HoldfastOperators
import HoldfastRedisCache
import HoldfastSystem
import HoldfastViews

/// `holdfast cache stats`.
package struct CacheStatsCommand: AsyncParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "stats",
        abstract: "Show the size of caches, and statistics of their servers.",
        discussion: """
            Examples:
              holdfast cache stats
              holdfast cache stats products --format json

            The command scans all keys of the servers in small steps. Entries that change during the scan can be \
            missing or counted twice. The Redis user needs the permissions +strlen and +info, which services do not \
            need.

            Columns:
              BYTES       the size of the entries as they are stored
              TOMBSTONES  removed keys, which are remembered for an hour
              MARKS       invalidations of tags, of prefixes and of the whole cache
              FOREIGN     keys with the prefix of the cache that are not its entries

            Statistics of servers are shown for Redis, and include all programs that use it.
            """
    )

    @Argument(help: "The name of a cache (default: all caches).")
    var namespace: String?
    @OptionGroup var storage: StoreOptions
    @OptionGroup var output: FormatOptions

    /// Creates the command for the argument parser.
    package init() {}

    /// Counts the entries and prints the statistics.
    package func run() async throws { try await PartialListing.printing(self.printStatistics) }

    private func printStatistics() async throws {
        let url = try self.storage.cachesURL()
        let tier = try CacheParts.make(url, timeout: CacheParts.operatorTimeout, mayCreate: false).tier
        if let namespace = self.namespace { _ = try TierInspector(tier, namespace: namespace) }
        let redis = tier.traits.servers.compactMap { $0.tier as? RedisCacheTier }
        for server in redis { try await server.refuseNode() }
        var census = TierCensus(of: self.namespace, in: tier)
        var progress = Progress()
        while !census.isComplete {
            try await census.countPage(readingValues: true)
            progress.show("\(census.counts.values.reduce(0) { $0 + $1.entries }) entries so far …")
        }
        progress.clear()
        let counts = census.counts.sorted { $0.key.lexicographicallyPrecedes($1.key) }
            .map { (name: String(decoding: $0.key, as: UTF8.self), keyCounts: $0.value) }
        var servers: [RedisCacheTier.ServerFigures] = []
        for server in redis { servers += try await server.figures() }
        guard self.output.format == .table else {
            return try Output.line(Self.json(counts: counts, servers: servers).text)
        }
        let style = TerminalStyle.forOutput()
        for line in Self.table(counts).lines(style: style) { try Output.line(line) }
        guard !servers.isEmpty else { return }
        try Output.line("")
        for line in Self.table(servers).lines(style: style) { try Output.line(line) }
    }

    private static func table(_ counts: [(name: String, keyCounts: KeyCounts)]) -> TextTable {
        var table = TextTable([
            ("CACHE", .left), ("ENTRIES", .right), ("BYTES", .right), ("TOMBSTONES", .right), ("MARKS", .right),
            ("FOREIGN", .right),
        ])
        for (name, keyCounts) in counts {
            let numbers = [
                keyCounts.entries, keyCounts.bytes, keyCounts.tombstones, keyCounts.marks, keyCounts.foreign,
            ]
            table.append([name] + numbers.map { String($0) })
        }
        return table
    }

    private static func table(_ servers: [RedisCacheTier.ServerFigures]) -> TextTable {
        var table = TextTable([
            ("SERVER", .left), ("MEMORY", .right), ("LIMIT", .right), ("HITS", .right), ("MISSES", .right),
            ("EVICTED", .right), ("EXPIRED", .right),
        ])
        for server in servers {
            let cells = RedisCacheTier.serverFields.map { field in
                let number = server.numbers[field]
                return field == "maxmemory" && number == 0 ? "none" : number.map { String($0) } ?? "-"
            }
            table.append([server.address] + cells)
        }
        return table
    }

    private static func json(
        counts: [(name: String, keyCounts: KeyCounts)],
        servers: [RedisCacheTier.ServerFigures]
    ) -> JSONValue {
        .object([
            "caches": .array(
                counts.map { name, keyCounts in
                    .object([
                        "name": .string(name),
                        "entries": .integer(keyCounts.entries),
                        "bytes": .integer(keyCounts.bytes),
                        "tombstones": .integer(keyCounts.tombstones),
                        "marks": .integer(keyCounts.marks),
                        "foreign": .integer(keyCounts.foreign),
                    ])
                }
            ),
            "servers": .array(
                servers.map { server in
                    var members: JSONObject = ["address": .string(server.address)]
                    for field in RedisCacheTier.serverFields {
                        members[field] = server.numbers[field].map(JSONValue.integer) ?? .null
                    }
                    return .object(members)
                }
            ),
        ])
    }
}
