// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import HoldfastCache
import HoldfastConsole
import HoldfastSystem
import HoldfastViews

/// `holdfast profile`.
package struct ProfileCommand: AsyncParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "profile",
        abstract: "Show where running services spend memory, time and network.",
        discussion: """
            Examples:
              holdfast profile
              holdfast profile --for 30s --process 'shop[4127]'
              holdfast profile --format json | jq '.processes[].profile.network'

            The command asks the processes that share the caches of the store. A table shows their sum, and JSON each \
            process. Both also show the bytes of the caches in the tier.

            Processes with a bus answer at once; with Memcached and Hazelcast, name it with --bus. The others answer \
            within 12 s. Exits with 1 if no process sends a profile. The command waits at most 17 s longer than --for, \
            and measures the 16 largest caches of the tier. A store takes eight requests in 15 s.
            """
    )

    /// The most caches whose entries in the tier are measured.
    private static let maximumCaches = 16

    @Option(
        name: .customLong("for"),
        help: ArgumentHelp("How long the processes record, from 100ms to 60s (default: 5s).", valueName: "duration"),
        transform: DurationText.parse
    )
    var duration: Duration = .seconds(5)
    @Option(
        name: .long,
        help: ArgumentHelp("Ask only processes whose name, such as shop[4127]@web-1, contains this.", valueName: "text")
    )
    var process: String?
    @OptionGroup var storage: StoreOptions
    @OptionGroup var bus: BusOptions
    @OptionGroup var output: FormatOptions

    /// Creates the command for the argument parser.
    package init() {}

    /// Asks the processes, and prints their profiles.
    package func run() async throws {
        guard let caches = try self.storage.cacheOperator(bus: self.bus.url) else {
            let message =
                "processes answer through the tier of their caches, and \(try self.storage.name()) is none; use --store or --caches-store"
            throw CommandFailure(ExitStatus.configuration, message: message)
        }
        var progress = Progress()
        progress.show("recording for \(DurationText.short(self.duration)) …")
        var (profiles, refusal): (ProcessProfiles?, CacheError?) = (nil, nil)
        do {
            profiles = try await caches.profile(for: self.duration, process: self.process)
        } catch let error as CacheError where error.code != .invalidArgument {
            // A full server takes no request, but still shows what fills it.
            refusal = error
        }
        let answers = profiles?.answers ?? []
        let taken = answers.compactMap(\.profile)
        var notes = [profiles?.problem].compactMap(\.self)
        // After the profiles, so that they do not show the load of these reads.
        var overview: CacheOverview?
        do { overview = try await caches.overview() } catch let error as CacheError where !taken.isEmpty {
            notes.append("the tier cannot be measured: \(error.message)")
        }
        notes += overview?.problems.filter { $0 != profiles?.problem } ?? []
        var sizes: [TierSizes] = []
        let shared = (overview?.caches ?? []).filter(\.isShared).sorted {
            $0.stored?.bytes ?? 0 > $1.stored?.bytes ?? 0
        }
        for cache in shared.prefix(Self.maximumCaches) {
            do { sizes.append(try await caches.sizes(of: cache.name)) } catch let error as CacheError {
                notes.append("the entries of '\(cache.name)' cannot be measured: \(error.message)")
            }
        }
        progress.clear()
        if shared.count > Self.maximumCaches {
            notes.append("only the \(Self.maximumCaches) largest caches in the tier are shown")
        }
        notes += answers.compactMap { answer in answer.error.map { "\(answer.process.name): \($0)" } }
        for note in notes { Output.note(TerminalText.escaped(note)) }

        if self.output.format == .table {
            if !taken.isEmpty { try Output.line("\(ServiceProfile(adding: taken))\n") }
            for line in overview.map({ Self.lines(of: $0, sizes: sizes) }) ?? [] { try Output.line(line) }
        } else {
            let tier: JSONObject = ["tier": overview?.tierJSON ?? .null, "tier_sizes": .array(sizes.map(\.json))]
            try Output.line(JSONValue.object((profiles?.members ?? ["processes": .array([])]) + tier).text)
        }
        if let refusal { throw refusal }
        guard taken.isEmpty else { return }
        throw CommandFailure(ExitStatus.failure, message: self.silence(among: overview?.processes ?? []))
    }

    /// The message if no process has sent a profile.
    private func silence(among processes: [ProcessReport]) -> String {
        guard let process = self.process, !processes.isEmpty else {
            return
                "no process has sent a profile; services answer if they share caches through this store, with the same "
                + "prefix and bus (--bus), and a version of Holdfast that has answersOperators"
        }
        let names = processes.prefix(5).map(\.name).joined(separator: ", ") + (processes.count > 5 ? ", …" : "")
        return TerminalText.escaped("no process with '\(process)' in its name has sent a profile; there are \(names)")
    }

    /// The memory of the tier, and the key groups and the largest entries of its caches.
    private static func lines(of overview: CacheOverview, sizes: [TierSizes]) -> [String] {
        var lines = ["Tier: \(CacheTables.memory(of: overview))"]
        var groups = TextTable([("CACHE", .left), ("GROUP", .left), ("ENTRIES", .right), ("BYTES", .right)])
        var largest = TextTable([("CACHE", .left), ("LARGEST KEYS", .left), ("BYTES", .right)])
        for cache in sizes {
            for group in cache.groups {
                groups.append([cache.cache, group.name, "\(group.entries)", ByteText.text(group.bytes)])
            }
            for entry in cache.largest { largest.append([cache.cache, entry.key, ByteText.text(entry.bytes)]) }
            guard !cache.isComplete else { continue }
            let name = TerminalText.escaped(cache.cache)
            let part = cache.coverage.kind == .sampled ? "A sample of" : "Only the first"
            lines.append(
                "\(part) \(cache.entries) entries of '\(name)' were measured; `holdfast cache stats` counts all."
            )
        }
        return lines + [groups, largest].filter { !$0.isEmpty }.flatMap { [""] + $0.lines(style: .forOutput()) }
    }
}
