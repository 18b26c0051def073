// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import HoldfastAudit
import HoldfastCache
import HoldfastConsole
import HoldfastOperators
import HoldfastSystem
import HoldfastViews

/// `holdfast cache rm`.
package struct CacheRemoveCommand: AsyncParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "rm",
        abstract: "Remove keys.",
        discussion: """
            Example:
              holdfast cache rm products 42 43

            Loads of the keys that are in progress are not stored. Prints how many keys existed, and exits with 0 even \
            if there were none, or with 78 if the cache is unknown. \
            Keys are not patterns: use `holdfast cache invalidate --prefix` for all keys with the \
            same beginning.

            A key with a UUID that has no entry is also removed in the other case.

            An encrypted cache needs --key-file, except for the hidden names that `holdfast cache ls` shows.
            """
    )

    @OptionGroup var target: CacheTarget
    @Argument(help: "The keys.") var keys: [String]
    @OptionGroup var keyOptions: KeyOptions
    @OptionGroup var audit: AuditOptions
    @OptionGroup var output: FormatOptions

    /// Creates the command for the argument parser.
    package init() {}

    /// Removes the keys.
    package func run() async throws {
        let cache = try await self.target.openExisting(key: self.keyOptions.namingKeys() == nil ? self.keys.first : nil)
        let typed = self.keys.first { HiddenNames.secretID(of: $0) == nil } ?? self.keys.first
        let inspector = try await self.keyOptions.naming(typed, in: cache.inspector)
        let editor = try self.target.editor(of: inspector, in: cache.parts)
        var seen = Set<String>()
        let keys = self.keys.filter { seen.insert($0).inserted }
        let change = AuditedChange(.cacheRemove, of: self.target.namespace, details: keys.map { ["key": $0] })
        let removals = try await self.audit.recording(change) { try await editor.remove(typed: keys) }
        switch self.output.format {
        case .table: try Output.line(Removal.summary(removals))
        case .json, .jsonl: try self.output.writeJSON(removals.map(\.json))
        }
    }
}

private typealias Removal = TierEditor.Removal

extension TierEditor.Removal {
    /// The number of keys that were removed, in words.
    fileprivate static func summary(_ removals: [TierEditor.Removal]) -> String {
        let count = removals.count(where: \.wasThere)
        if count == removals.count { return "removed \(count) \(count == 1 ? "key" : "keys")" }
        if count > 0 { return "removed \(count) of \(removals.count) keys; the others were not in the cache" }
        guard removals.count == 1, let only = removals.first else {
            return "removed nothing: none of the \(removals.count) keys was in the cache"
        }
        return "removed nothing: '\(TerminalText.escaped(only.key))' was not in the cache"
    }
}

/// `holdfast cache invalidate`.
package struct CacheInvalidateCommand: AsyncParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "invalidate",
        abstract: "Invalidate a key, a tag, a prefix, a URL or the whole cache.",
        discussion: """
            Examples:
              holdfast cache invalidate products --tag shop/7
              holdfast cache invalidate products --prefix eu/
              holdfast cache invalidate products --key 42 --expire
              holdfast cache invalidate pages --url https://shop.example/products/42
              holdfast cache invalidate products --all --yes

            Services do not use the entries any more. This takes the same time for any number of entries; the server \
            deletes them when they expire. --all then frees their memory in small steps; if that is interrupted, run it \
            again. The command exits with 78 if neither the store nor a process knows the cache.

            --expire makes the entry of a key stale instead. Depending on their options, services use a stale entry \
            while they load a new value, or if the load fails. If the service that wrote the entry does not allow \
            stale values, or the entry is encrypted or signed, it is removed.

            An encrypted cache needs --key-file for --key and --tag, and refuses --prefix and --url.
            """
    )

    @OptionGroup var target: CacheTarget
    @Option(name: .long, help: ArgumentHelp("Invalidate this key.", valueName: "key"))
    var key: String?
    @Option(name: .long, help: ArgumentHelp("Invalidate all entries with this tag.", valueName: "tag"))
    var tag: String?
    @Option(name: .long, help: ArgumentHelp("Invalidate all keys that begin with this text.", valueName: "text"))
    var prefix: String?
    @Option(name: .long, help: "Invalidate the HTTP responses for the path of this URL, with any host and query.")
    var url: String?
    @Flag(name: .long, help: "Invalidate the whole cache.")
    var all = false
    @Flag(name: .long, help: "With --key: make the entry stale instead of removing it.")
    var expire = false
    @Flag(name: .long, help: "With --all: do not ask for confirmation.")
    var yes = false
    @OptionGroup var keys: KeyOptions
    @OptionGroup var audit: AuditOptions
    @OptionGroup var output: FormatOptions

    /// Creates the command for the argument parser.
    package init() {}

    /// Rejects options that cannot be combined.
    package func validate() throws {
        let given = [self.key != nil, self.tag != nil, self.prefix != nil, self.url != nil, self.all].count { $0 }
        guard given == 1 else { throw ValidationError("use exactly one of --key, --tag, --prefix, --url and --all") }
        guard !self.expire || self.key != nil else { throw ValidationError("--expire can only be used with --key") }
        guard self.prefix != "" else { throw ValidationError("an empty prefix matches all keys; use --all instead") }
        guard self.tag != "" else { throw ValidationError("a tag must have 1 to \(CacheLimits.maximumTag) bytes") }
    }

    /// Invalidates the entries.
    package func run() async throws {
        let cache = try await self.target.openExisting(key: self.keys.namingKeys() == nil ? self.key : nil)
        func recording<Result>(_ details: [String: String], change: () async throws -> Result) async throws -> Result {
            try await self.audit.recording(
                AuditedChange(.invalidate, of: self.target.namespace, details: [details]),
                change: change
            )
        }
        if let key = self.key {
            let shown = TerminalText.escaped(key)
            let inspector = try await self.keys.naming(key, in: cache.inspector)
            let editor = try self.target.editor(of: inspector, in: cache.parts)
            if !self.expire {
                let removals = try await recording(["key": key]) { try await editor.remove(typed: [key]) }
                guard removals.contains(where: \.wasThere) else {
                    return try self.tell(Removal.summary(removals), number: removals.first?.version, as: "absent")
                }
                return try self.tell("removed '\(shown)'", number: removals.first?.version, as: "removed")
            }
            let expiry = try await recording(["key": key, "expire": "true"]) {
                guard inspector.names == nil else { return try await editor.expire(inspector.spelling(of: key)) }
                return try await editor.expire(try await inspector.find(key)?.key ?? key)
            }
            switch expiry {
            case .absent:
                throw CommandFailure(
                    ExitStatus.failure,
                    message: "'\(shown)' has no entry that can become stale (see `holdfast cache explain`)"
                )
            case .stale: return try self.tell("made '\(shown)' stale", number: nil, as: "stale")
            case .sealed(let version):
                let words = "removed '\(shown)': the times of an encrypted or signed entry cannot be changed"
                return try self.tell(words, number: version, as: "removed")
            case .removed(let version):
                return try self.tell(
                    "removed '\(shown)': its writer does not allow stale values",
                    number: version,
                    as: "removed"
                )
            }
        }
        let scope: InvalidationScope
        let details: [String: String]
        if let tag = self.tag {
            (scope, details) = (.tag(tag), ["tag": tag])
        } else if let prefix = self.prefix ?? self.url.map(PageKey.prefix) {
            (scope, details) = (.prefix(prefix), ["prefix": prefix])
        } else {
            (scope, details) = (.all, ["all": "true"])
            try await self.confirm()
        }
        let isExpected = self.keys.keyFile != nil
        let inspector = try await cache.inspector.naming(scope, with: self.keys.namingKeys(), isExpected: isExpected)
        let editor = try self.target.editor(of: inspector, in: cache.parts)
        var purge: TierPurge?
        let generation = try await recording(details) {
            let (generation, untold) = try await editor.setGeneration(of: scope)
            if scope == .all { purge = TierPurge(of: cache.inspector, below: generation) }
            guard let untold else { return generation }
            await Self.finish(&purge)
            throw untold
        }
        await Self.finish(&purge)
        if scope == .all { try await inspector.checkNothingOutlastsInvalidation() }
        let freed = purge.map { ", and freed the memory of \($0.freed) \($0.freed == 1 ? "entry" : "entries")" } ?? ""
        try self.tell(
            "invalidated \(CacheEntryView.words(scope))\(freed)",
            number: generation,
            as: "invalidated",
            purge: purge
        )
    }

    /// Frees the entries, waits out a short outage, and says so if some are left.
    private static func finish(_ purge: inout TierPurge?) async {
        var progress = Progress()
        var failures = 0
        while purge?.isDone == false, failures < 5 {
            do {
                try await purge?.step()
                failures = 0
            } catch {
                failures += 1
                try? await Task.sleep(for: .seconds(1), clock: .continuous)
            }
            progress.show("freed \(purge?.freed ?? 0) entries so far …")
        }
        progress.clear()
        if let problem = purge?.problem { Output.note("not all memory was freed: \(TerminalText.escaped(problem))") }
    }

    private func confirm() async throws {
        if self.yes { return }
        guard isatty(STDIN_FILENO) == 1 else {
            throw CommandFailure(ExitStatus.configuration, message: "--all needs --yes if stdin is not a terminal")
        }
        let question = "invalidate everything in '\(TerminalText.escaped(self.target.namespace))'? [y/N] "
        try Output.write(question, to: STDERR_FILENO)
        guard case .bytes(let answer)? = try await InputReader("-").line(limit: 100),
            ["y", "yes"].contains(String(decoding: answer, as: UTF8.self).lowercased())
        else { throw CommandFailure(ExitStatus.failure, message: "nothing was invalidated") }
    }

    private func tell(_ words: String, number: UInt64?, as outcome: String, purge: TierPurge? = nil) throws {
        guard self.output.format != .table else { return try Output.line(words) }
        try Output.line(
            JSONValue.object([
                "key": .optional(self.key),
                "tag": .optional(self.tag),
                "prefix": .optional(self.prefix),
                "all": .bool(self.all),
                "mark": number.map { .integer(Int64(clamping: $0)) } ?? .null,
                "outcome": .string(outcome),
                "freed": purge?.json ?? .null,
            ]).text
        )
    }
}
