// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import HoldfastCache
import HoldfastConsole
import HoldfastOperators
import HoldfastSystem
import HoldfastViews

/// `holdfast cache get`.
package struct CacheGetCommand: AsyncParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "get",
        abstract: "Print the value of a key.",
        discussion: """
            Examples:
              holdfast cache get products 42 | jq .name
              holdfast cache get products 42 --format json     with version, age and tags
              holdfast cache get greetings en --raw            a string without quotes
              holdfast cache get images logo --raw > logo.png  a value that is not JSON

            Values in MessagePack, and pickles of Python, are printed as JSON.

            If the value is stale, a message on stderr says so. On a terminal, --raw prints control characters as \
            \\u{…}.

            Exit codes:
              1   there is no value that a service can use
              65  the value is not JSON without --raw, or cannot be decrypted
              78  the cache is encrypted, and --key-file is missing or has other keys
            """
    )

    @OptionGroup var target: CacheTarget
    @Argument(help: "The key.") var key: String
    @Flag(name: .long, help: "Print a string without quotes, and the bytes of any other value.")
    var raw = false
    @OptionGroup var keys: KeyOptions
    @OptionGroup var output: FormatOptions

    /// Creates the command for the argument parser.
    package init() {}

    /// Rejects options that cannot be combined.
    package func validate() throws {
        if self.raw, self.output.format != .table { throw ValidationError("--raw cannot be combined with --format") }
    }

    /// Prints the value.
    package func run() async throws {
        let cache = try self.target.open()
        let inspector = try await self.keys.naming(self.key, in: cache.inspector)
        guard let found = try await inspector.find(self.key) else { return }
        let reader = try await self.keys.reader(of: self.target.namespace, in: cache.parts.tier)
        let view = CacheEntryView(found, formats: .all, reader: reader)
        if self.output.format != .table {
            try Output.line(view.json(includesValue: true).text)
            if view.absence != nil { throw CommandFailure(ExitStatus.failure) }
            return
        }
        let shown = TerminalText.escaped(self.key)
        if let absence = view.absence {
            throw CommandFailure(
                ExitStatus.failure,
                message: "'\(shown)' \(absence) (see `holdfast cache explain`)"
            )
        }
        if found.standing == .stale || found.standing == .revalidating, let left = view.freshFor {
            Output.note("'\(shown)' has been stale for \(DurationText.short(.zero - left))")
        }
        let bytes: ArraySlice<UInt8>
        switch view.bytes {
        case .success(let found)?: bytes = found
        case .failure(let reason)?:
            throw CommandFailure(
                ExitStatus.dataError,
                message: "the value of '\(shown)' cannot be read: \(reason.sentence)" + Self.step(after: reason)
            )
        case nil: return
        }
        if self.raw { return try Self.write(view.value?.string.map { Array($0.utf8)[...] } ?? bytes) }
        guard let value = view.value else {
            throw CommandFailure(
                ExitStatus.dataError,
                message:
                    "the value of '\(shown)' is not JSON (\(view.codec ?? "-"), \(bytes.count) bytes); use --raw to print its bytes"
            )
        }
        try Output.line(value.text)
    }

    /// What the user can do about a value that this program cannot read.
    private static func step(after reason: ValueRejection) -> String {
        switch reason {
        case .unknownKey: "; use --key-file"
        case .unknownCompression: "; the program of `make install` reads zstd, LZ4 and Snappy"
        default: ""
        }
    }

    private static func write(_ bytes: ArraySlice<UInt8>) throws {
        guard isatty(STDOUT_FILENO) == 1 else { return try Output.write(bytes, to: STDOUT_FILENO) }
        try Output.line(TerminalText.escaped(String(decoding: bytes, as: UTF8.self)))
    }
}
