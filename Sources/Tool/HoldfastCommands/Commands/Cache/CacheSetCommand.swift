// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import HoldfastAudit
import HoldfastCache
import HoldfastConsole
import HoldfastOperators
import HoldfastSystem

/// `holdfast cache set`.
package struct CacheSetCommand: AsyncParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "set",
        abstract: "Store a value.",
        discussion: """
            Examples:
              holdfast cache set products 42 '{"name":"anvil"}' --ttl 5m --tag shop/7
              holdfast cache set products 42 < product.json
              holdfast cache set greetings en 'Hello' --raw
              holdfast cache set orders 42 < order.json --key-file keys --schema-version 2

            The value is JSON, and is converted for other codecs. A value that does not fit the type of a service is a \
            miss for it. Loads of the key that are in progress do not overwrite the value. Put -- before a value that \
            begins with -.

            If entries of the cache are encrypted, or have another codec or a schema version, nothing is stored \
            without the option for it.

            Prints the version of the entry.

            For another codec, {"$binary":"AQI="} stands for Data and {"$timestamp":"2026-12-21T07:00:00Z"} for a \
            Date. A value that the conversion would change is refused with 65. Protocol Buffers, HTTP responses and \
            your own codecs cannot be written: remove the key instead. Only services with a larger \
            maximumSharedValue read a value above 1 MiB. The limit is 8 MiB, or the server's.
            """
    )

    @OptionGroup var target: CacheTarget
    @Argument(help: "The key.") var key: String
    @Argument(help: "The value, or - to read it from stdin.") var value = "-"
    @Option(
        name: .long,
        help: ArgumentHelp(
            "How long the entry is fresh (default: the TTL of the cache in each service that reads it).",
            valueName: "duration"
        ),
        transform: DurationText.parse
    )
    var ttl: Duration?
    @Option(
        name: .customLong("tag"),
        help: ArgumentHelp("A tag for `holdfast cache invalidate`; can be repeated.", valueName: "tag")
    )
    var tags: [String] = []
    @Flag(name: .long, help: "Store the value as a JSON string; it is a string that is not JSON.")
    var raw = false
    @OptionGroup var settings: EntryOptions
    @OptionGroup var audit: AuditOptions
    @OptionGroup var output: FormatOptions

    /// Creates the command for the argument parser.
    package init() {}

    /// Stores the value.
    package func run() async throws {
        let cache = try self.target.open(writing: true)
        let codec = try self.settings.writtenCodec()
        let json = try await self.json()
        let value: [UInt8]
        do { value = try codec.bytes(ofJSON: json.bytes) } catch {
            throw CommandFailure(
                ExitStatus.dataError,
                message: "\(TerminalText.escaped(error.message)); nothing was stored"
            )
        }
        var draft = TierEditor.Draft(
            key: UnicodeNormalization.nfc(self.key),
            value: value,
            timeToLive: self.ttl,
            tags: self.tags
        )
        try draft.validate(in: self.target.namespace)
        let inspector = try await self.settings.namingNewEntries(in: cache.inspector)
        draft.key = try await inspector.spelling(of: self.key)
        if draft.key != self.key {
            Output.note("the cache spells this key '\(TerminalText.escaped(draft.key))'")
        } else if let doubt = TypedName.doubt(aboutNewKey: draft.key) {
            Output.note(doubt)
        }
        let editor = try self.target.editor(of: inspector, in: cache.parts)
        let format = try await self.settings.format(for: [draft.key], in: inspector)
        if value.count > CacheLimits.defaultMaximumValue {
            Output.note(
                "the value has more than \(CacheLimits.defaultMaximumValue) bytes: only services with a larger maximumSharedValue read it"
            )
        }
        let change = AuditedChange(.cacheSet, of: self.target.namespace, details: [["key": draft.key]])
        let version = try await self.audit.recording(change) {
            guard let version = try await editor.write([draft], as: format).first ?? nil else {
                throw CommandFailure(ExitStatus.unavailable, message: "the store did not store the value")
            }
            return version
        }
        switch self.output.format {
        case .table: try Output.line("version \(version)")
        case .json, .jsonl:
            try Output.line(
                JSONValue.object([
                    "key": .string(self.key), "version": .integer(Int64(clamping: version)),
                ]).text
            )
        }
    }

    private func json() async throws -> JSONText {
        var bytes = Array(self.value.utf8)
        if self.value == "-" {
            let input = try InputReader("-")
            guard let all = try await input.all(limit: CacheLimits.largestValue) else {
                throw CommandFailure(
                    ExitStatus.configuration,
                    message: "the value exceeds the limit of \(CacheLimits.largestValue) bytes"
                )
            }
            bytes = all
        }
        if self.raw {
            guard let text = String(validating: bytes, as: UTF8.self) else {
                throw CommandFailure(
                    ExitStatus.dataError,
                    message:
                        "the value is not UTF-8; nothing was stored (`iconv -t UTF-8 -f ENCODING` converts it)"
                )
            }
            return JSONText(string: text)
        }
        if JSONCheck.hasMark(bytes) { bytes.removeFirst(3) }
        guard bytes.contains(where: { $0 != 0x20 && $0 != 0x09 && $0 != 0x0A && $0 != 0x0D }) else {
            throw CommandFailure(
                ExitStatus.dataError,
                message: "the value is empty, which is not JSON; nothing was stored (for an empty string, use '\"\"')"
            )
        }
        if let fault = JSONCheck.fault(in: bytes) {
            let isText = String(validating: bytes, as: UTF8.self) != nil
            throw CommandFailure(
                ExitStatus.dataError,
                message:
                    "the value is \(fault.verdict): \(fault); nothing was stored\(isText ? " (use --raw to store it as a string)" : "")"
            )
        }
        guard let json = JSONText(bytes) else {
            throw CommandFailure(
                ExitStatus.dataError,
                message: "the value is not JSON; nothing was stored"
            )
        }
        return json
    }
}
