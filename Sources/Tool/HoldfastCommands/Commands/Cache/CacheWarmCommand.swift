// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import HoldfastAudit
import HoldfastCache
import HoldfastConsole
import HoldfastOperators
import HoldfastSystem
import HoldfastViews
import Synchronization

/// `holdfast cache warm`.
package struct CacheWarmCommand: AsyncParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "warm",
        abstract: "Store many values from a file.",
        discussion: """
            Examples:
              holdfast cache warm products products.jsonl --if-absent
              export-products | holdfast cache warm products -

            The input is a JSON object on each line, or a list of such objects. "ttl" and "tags" are optional:
              {"key":"42","value":{"name":"anvil"},"ttl":"5m","tags":["shop/7"]}

            Keys and tags may be whole numbers, "ttl" a number of seconds, and "ttl" and "tags" null.

            If a key appears more than once, the last value counts, or with --if-absent the first one.

            If a line is wrong, its number is printed and the exit code is 65. A file or a list is then not stored at \
            all, unless --skip-bad is given. The lines of a pipe are stored as they arrive. A file that is no Unicode \
            text is refused whole; pass it as - < FILE to see or skip the lines that are not UTF-8.

            If entries of the cache are encrypted, or have another codec or a schema version, the load stops without \
            the option for it.
            """
    )

    @OptionGroup var target: CacheTarget
    @Argument(help: "The input file, or - for UTF-8 on stdin, which may be larger than memory.") var file: String
    @Flag(name: .customLong("if-absent"), help: "Keep existing entries that services can still use.")
    var onlyIfAbsent = false
    @Flag(name: .customLong("skip-bad"), help: "Skip lines that are wrong, and store the others.")
    var skipsBad = false
    @OptionGroup var settings: EntryOptions
    @OptionGroup var audit: AuditOptions
    @OptionGroup var output: FormatOptions

    /// Creates the command for the argument parser.
    package init() {}

    /// Loads the input into the cache.
    package func run() async throws {
        let cache = try self.target.open(writing: true)
        let inspector = try await self.settings.namingNewEntries(in: cache.inspector)
        let work = try CacheWarming(
            self.target.editor(of: inspector, in: cache.parts),
            inspector: inspector,
            settings: self.settings,
            onlyIfAbsent: self.onlyIfAbsent
        )
        let inbox = SignalInbox()
        do {
            let (file, skipsBad) = (self.file, self.skipsBad)
            let change = AuditedChange(
                .cacheSet,
                of: self.target.namespace,
                details: [["command": "warm", "file": file]]
            )
            try await self.audit.recording(change) {
                try await inbox.cancelling { try await work.load(file, skipsBad: skipsBad) }
            } results: { _ in
                ["loaded": "\(work.counts.loaded)"]
            }
        } catch is CancellationError {
            try self.tell(work.counts)
            throw CommandFailure(signal: inbox.received ?? SIGINT, work.counts.stop)
        } catch let error as CacheError {
            try self.tell(work.counts)
            let failure = CommandFailure(error)
            throw CommandFailure(failure.status, message: "\(work.counts.stop): \(failure.message ?? error.message)")
        }
        try self.tell(work.counts)
        let bad = work.counts.bad
        if let untold = work.counts.untold {
            let failure = CommandFailure(untold)
            let words =
                "the values are loaded, but running services were not notified: \(failure.message ?? untold.message)"
            guard bad > 0 else { throw CommandFailure(failure.status, message: words) }
            Output.note(words)
        }
        guard bad > 0 else { return }
        guard work.isAllOrNothing else { throw CommandFailure(ExitStatus.dataError) }
        throw CommandFailure(
            ExitStatus.dataError,
            message: "nothing was loaded; use --skip-bad to load the other lines"
        )
    }

    private func tell(_ counts: CacheWarming.Counts) throws {
        guard self.output.format == .table else {
            return try Output.line(
                JSONValue.object([
                    "lines": .integer(counts.lines), "loaded": .integer(counts.loaded),
                    "kept": .integer(counts.kept), "bad": .integer(counts.bad),
                ]).text
            )
        }
        let kept = self.onlyIfAbsent ? ", kept \(counts.kept)" : ""
        let bad = counts.bad > 0 ? ", \(counts.bad) bad" : ""
        try Output.line("loaded \(counts.loaded) of \(counts.lines) lines\(kept)\(bad)")
    }
}

/// Loads lines into a cache in batches.
final class CacheWarming: Sendable {
    /// The progress of the load.
    struct Counts: Sendable {
        /// The number of lines or list elements that were read, without empty lines.
        var lines: Int64 = 0
        /// The number of values that were written.
        var loaded: Int64 = 0
        /// The number of values that were not written because of existing entries.
        var kept: Int64 = 0
        /// The number of wrong lines.
        var bad: Int64 = 0
        /// The number of values that exceed the default limit of services.
        var large: Int64 = 0
        /// Why services may not find some keys.
        var doubt: String?
        /// The last line up to which everything is written.
        var done: Int64 = 0
        /// The error that prevented notifications about values that are written.
        var untold: CacheError?

        /// The message if the load ends early.
        var stop: String { "stopped after line \(self.done); \(self.loaded) values are loaded" }
    }

    /// The maximum size of the values in a batch, which is kept in memory.
    private static let batchBytes = 4 << 20
    /// The maximum size of the values in a list from a pipe, which is kept in memory.
    private static let largestList = 256 << 20
    /// The maximum number of wrong lines that are reported one by one.
    private static let mostNamed: Int64 = 20

    private let editor: TierEditor
    private let inspector: TierInspector
    private let settings: EntryOptions
    private let codec: ValueCodec
    /// The format of the entries, which the first batch decides.
    private let format = Mutex<EntryFormat?>(nil)
    private let isOnlyIfAbsent: Bool
    private let state = Mutex(Counts())
    private let loadsAllOrNothing = Atomic(false)

    init(_ editor: TierEditor, inspector: TierInspector, settings: EntryOptions, onlyIfAbsent isOnlyIfAbsent: Bool)
        throws
    {
        self.editor = editor
        self.inspector = inspector
        self.settings = settings
        self.codec = try settings.writtenCodec()
        self.isOnlyIfAbsent = isOnlyIfAbsent
    }

    /// The progress of the load.
    var counts: Counts { self.state.withLock { $0 } }

    /// Whether one wrong line prevents the whole load.
    var isAllOrNothing: Bool { self.loadsAllOrNothing.load(ordering: .relaxed) }

    /// Loads a file.
    ///
    /// - Parameters:
    ///   - file: The file, or `-` for stdin.
    ///   - skipsBad: Whether to skip wrong lines.
    /// - Throws: ``CommandFailure``, `CacheError`, or `CancellationError` between two batches.
    func load(_ file: String, skipsBad: Bool) async throws {
        let input = try WarmInput(file)
        var rest = skipsBad ? nil : try await self.check(input)?[...]
        defer { self.noteOthers() }
        if self.isAllOrNothing {
            guard self.counts.bad == 0 else { return }
            if rest == nil {
                self.state.withLock { $0 = Counts() }
                guard input.rewind() else {
                    throw CommandFailure(ExitStatus.configuration, message: "the input cannot be read a second time")
                }
            }
        }
        try await self.load {
            if rest != nil { return rest?.popFirst() }
            while let part = try await input.next() {
                try Task.checkCancellation()
                if let draft = self.read(part) { return Item(line: part.line, draft: draft) }
            }
            return nil
        }
    }

    /// An entry to load, with its line.
    private struct Item: Sendable {
        let line: Int64
        let draft: TierEditor.Draft
    }

    /// Checks the whole input before anything is loaded.
    ///
    /// The lines of a pipe are not checked, because a pipe can be endless.
    ///
    /// - Returns: The entries, if the input cannot be read a second time.
    private func check(_ input: WarmInput) async throws -> [Item]? {
        if !input.isFile { guard try await input.isList else { return nil } }
        self.loadsAllOrNothing.store(true, ordering: .relaxed)
        var items: [Item] = []
        var bytes = 0
        while let part = try await input.next() {
            try Task.checkCancellation()
            guard let draft = self.read(part), !input.isFile else { continue }
            items.append(Item(line: part.line, draft: draft))
            bytes += draft.value.count
            guard bytes <= Self.largestList else {
                throw CommandFailure(
                    ExitStatus.dataError,
                    message:
                        "a list from a pipe can have at most \(Self.largestList >> 20) MiB; save it to a file, or convert it to lines with `jq -c '.[]'`"
                )
            }
        }
        return input.isFile ? nil : items
    }

    /// Prints the messages that concern the whole input.
    private func noteOthers() {
        let counts = self.counts
        if counts.lines == 0 { Output.note("the input is empty") }
        if let doubt = counts.doubt { Output.note(doubt) }
        let unnamed = counts.bad - Self.mostNamed
        if unnamed > 0 { Output.note("and \(unnamed) more lines are wrong") }
        guard counts.large > 0 else { return }
        let (have, them) = counts.large == 1 ? ("value has", "it") : ("values have", "them")
        Output.note(
            "\(counts.large) \(have) more than \(CacheLimits.defaultMaximumValue) bytes: only services with a larger "
                + "maximumSharedValue read \(them)"
        )
    }

    /// Loads entries in batches.
    private func load(_ next: () async throws -> Item?) async throws {
        var progress = Progress()
        var batch: [Item] = []
        var keys = Set<[UInt8]>()
        var (bytes, number) = (0, Int64(0))
        while let item = try await next() {
            let draft = item.draft
            defer { number = item.line }
            let isRepeated = keys.contains(Array(draft.key.utf8))
            if isRepeated || batch.count == CacheLimits.maximumBatch || bytes + draft.value.count > Self.batchBytes {
                try await self.store(batch, upTo: number)
                (batch, keys, bytes) = ([], [], 0)
                progress.show("line \(item.line) …")
            }
            batch.append(item)
            keys.insert(Array(draft.key.utf8))
            bytes += draft.value.count
        }
        try await self.store(batch, upTo: number)
        progress.clear()
    }

    /// Writes a batch; if the server refuses a value as too large, writes them one by one to find its line.
    private func store(_ batch: [Item], upTo line: Int64) async throws {
        do {
            try await self.write(batch.map(\.draft), upTo: line)
        } catch let error as CacheError where error.code == .invalidArgument {
            // Only the server knows its limit, so other lines can be loaded already.
            self.loadsAllOrNothing.store(false, ordering: .relaxed)
            guard batch.count > 1 else { return self.reject(line: line, because: error.message) }
            for item in batch { try await self.store([item], upTo: item.line) }
        }
    }

    /// Counts a wrong line, and names the first ones.
    private func reject(line: Int64, because reason: String) {
        let bad = self.state.withLock { counts in
            counts.bad += 1
            return counts.bad
        }
        if bad <= Self.mostNamed { Output.note("line \(line): \(reason)") }
    }

    /// The entry of a line; `nil` if the line is empty or wrong.
    private func read(_ part: WarmInput.Part) -> TierEditor.Draft? {
        let problem: WarmLine.Problem
        switch part.content {
        case _ where part.problem != nil: problem = WarmLine.Problem(description: part.problem ?? "")
        case .bytes(let bytes) where bytes.allSatisfy({ $0 == 0x20 || $0 == 0x09 || $0 == 0x0D }): return nil
        case .bytes(let bytes):
            do throws(WarmLine.Problem) {
                let draft = try WarmLine.draft(bytes, in: self.inspector.namespace, encode: self.codec.bytes)
                self.state.withLock { counts in
                    counts.lines += 1
                    counts.doubt = counts.doubt ?? TypedName.doubt(aboutNewKey: draft.key)
                }
                return draft
            } catch {
                problem = error
            }
        case .tooLong: problem = WarmLine.Problem(description: "it is longer than the limit for a value")
        }
        self.state.withLock { $0.lines += 1 }
        self.reject(line: part.line + Int64(problem.lines), because: "\(problem)")
        return nil
    }

    /// The format of a batch, after a comparison with the entries that it replaces.
    private func format(for keys: [String]) async throws -> EntryFormat {
        guard let format = self.format.withLock({ $0 }) else {
            let format = try await self.settings.format(for: keys, in: self.inspector)
            self.format.withLock { $0 = format }
            return format
        }
        do {
            try self.settings.check(format, against: try await self.inspector.inspect(keys: keys).compactMap(\.valid))
        } catch let failure as CommandFailure {
            throw CommandFailure(failure.status, message: "\(self.counts.stop): \(failure.message ?? "")")
        }
        return format
    }

    private func write(_ batch: [TierEditor.Draft], upTo number: Int64) async throws {
        if !batch.isEmpty {
            let format = try await self.format(for: batch.map(\.key))
            let written = try await self.editor.put(batch, as: format, onlyIfAbsent: self.isOnlyIfAbsent)
            let count = Int64(written.versions.count { $0 != nil })
            self.state.withLock { counts in
                counts.loaded += count
                for (draft, version) in zip(batch, written.versions) where version != nil {
                    if draft.value.count > CacheLimits.defaultMaximumValue { counts.large += 1 }
                }
                counts.kept += Int64(batch.count) - count
                counts.done = number
                counts.untold = counts.untold ?? written.untold
            }
            // If the server refuses notifications, it refuses all of them, and services can do without. Other errors
            // can mean that the server is gone.
            if let untold = written.untold, untold.code != .tierRefused {
                throw CacheError(
                    untold.code,
                    "running services were not notified of the last values: \(untold.message)",
                    underlying: untold
                )
            }
        }
        self.state.withLock { $0.done = number }
    }
}
