// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import HoldfastCache
import HoldfastConsole
import HoldfastOperators
import HoldfastRedisCache
import HoldfastSystem
import HoldfastViews

/// `holdfast cache ls`.
package struct CacheListCommand: AsyncParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "ls",
        abstract: "List the entries of a cache.",
        discussion: """
            Examples:
              holdfast cache ls products
              holdfast cache ls products eu/ --limit 20
              holdfast cache ls pages --url https://shop.example/products/42
              holdfast cache ls products --format jsonl | jq -r 'select(.age_s > 3600).key'

            The command scans all keys of the server in small steps, which takes long if there are many. Entries are \
            in no particular order. Entries that change during the scan can be missing or appear twice.

            States:
              fresh         services use the entry
              revalidating  services use the entry while they load a new value
              stale         services use the entry only if a load fails
              not-found     the value is known not to exist
              invalidated   services do not use the entry
              unreadable    the entry is damaged, or has an unknown format
            """
    )

    @OptionGroup var target: CacheTarget
    @Argument(help: "The beginning of the keys to list.") var prefix = ""
    @Option(name: .long, help: "List the HTTP responses for the path of this URL, with any host and query.")
    var url: String?
    @Option(
        name: .long,
        help: ArgumentHelp(
            "The maximum number of entries, 0 for all (default: 1000 in a table, otherwise all).",
            valueName: "n"
        )
    )
    var limit: Int?
    @OptionGroup var output: FormatOptions

    /// Creates the command for the argument parser.
    package init() {}

    /// The default number of rows in a table.
    private static let tableLimit = 1000

    /// Lists the entries.
    package func run() async throws {
        guard (self.limit ?? 0) >= 0 else {
            throw CommandFailure(ExitStatus.configuration, message: "--limit must be 0 or more")
        }
        guard self.url == nil || self.prefix.isEmpty else {
            throw CommandFailure(ExitStatus.configuration, message: "give either a prefix or --url")
        }
        let prefix = self.url.map(PageKey.prefix) ?? self.prefix
        let cache = try self.target.open()
        try await cache.parts.redis?.refuseNode()
        let limit = self.limit ?? (self.output.format == .table ? Self.tableLimit : 0)
        var list = CacheList(format: self.output.format, limit: limit == 0 ? .max : limit)
        var cursor: String?
        var batch = TierInspector.Batch()
        repeat {
            let page = try await cache.parts.tier.keys(in: self.target.namespace, prefix: prefix, after: cursor)
            var rest = page.keys[...]
            while !rest.isEmpty, !list.isFull {
                let found = try await cache.inspector.inspect(Array(rest.prefix(batch.size)))
                rest = rest.dropFirst(batch.size)
                try list.show(found)
                batch.adapt(to: found.reduce(0) { $0 + $1.size })
            }
            if !rest.isEmpty { list.hasMore = true }
            cursor = page.next
        } while cursor != nil && !list.isFull
        if cursor != nil { list.hasMore = true }
        try list.end()
    }
}

/// Prints entries as they arrive, so that a list of any length needs little memory.
struct CacheList {
    private let format: OutputFormat
    private let limit: Int
    private let style = TerminalStyle.forOutput()
    private var table = CacheEntryView.table
    private var count = 0
    /// Whether there are entries that are not shown.
    var hasMore = false

    init(format: OutputFormat, limit: Int) {
        self.format = format
        self.limit = limit
    }

    /// Whether the limit is reached.
    var isFull: Bool { self.count >= self.limit }

    /// Prints some entries.
    mutating func show(_ found: [TierInspector.Inspection]) throws {
        // Some entries were removed after their keys were listed.
        let there = found.filter { if case .nothing = $0.content { false } else { true } }
        let views = there.prefix(self.limit - self.count).map { CacheEntryView($0, formats: .all) }
        if views.count < there.count { self.hasMore = true }
        switch self.format {
        case .table:
            for view in views { self.table.append(view.row) }
            guard !views.isEmpty else { return }
            try Output.text(self.table.takeLines(style: self.style).joined(separator: "\n") + "\n")
        case .json:
            for (index, view) in views.enumerated() {
                try Output.text((self.count + index == 0 ? "[" : ",") + view.json().text)
            }
        case .jsonl: for view in views { try Output.line(view.json().text) }
        }
        self.count += views.count
    }

    /// Ends the list, and reports whether it is complete.
    func end() throws {
        if self.format == .json { try Output.line(self.count == 0 ? "[]" : "]") }
        if self.format == .table, self.count == 0 { return Output.note("there are no entries") }
        if self.hasMore { Output.note("only \(self.count) entries are shown; use --limit 0 to show all") }
    }
}
