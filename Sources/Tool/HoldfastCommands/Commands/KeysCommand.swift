// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import HoldfastCache
import HoldfastConsole
import HoldfastCore
import HoldfastEncryption
import HoldfastSystem

/// `holdfast keys`.
package struct KeysCommand: ParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "keys",
        abstract: "Create and rotate the keys of encrypted cache values.",
        discussion: """
            To replace a key without a time in which processes cannot read the values of others:
              holdfast keys new /etc/shop/keys              adds a key; give the file to all processes
              holdfast keys promote /etc/shop/keys ID       new values use it; give the file to all processes
              holdfast keys retire /etc/shop/keys ID        removes the old one, after the longest TTL of values

            Processes read the file with KeyRing(contentsOf:).
            """,
        subcommands: subcommands
    )

    #if Encryption
    private static var subcommands: [any ParsableCommand.Type] {
        [KeysNewCommand.self, KeysPromoteCommand.self, KeysRetireCommand.self, KeysListCommand.self]
    }
    #else
    private static var subcommands: [any ParsableCommand.Type] { [] }
    @Argument(parsing: .allUnrecognized) var arguments: [String] = []

    /// Says how to get a program that can do this.
    package func run() throws {
        throw CommandFailure(
            ExitStatus.configuration,
            message: "this program was built without encryption; install it with `make install`"
        )
    }
    #endif

    /// Creates the command for the argument parser.
    package init() {}
}

#if Encryption
/// The file that the commands change.
struct KeyFileArgument: ParsableArguments {
    @Argument(help: "The file with the keys.", completion: .file()) var file: String

    /// The time of day.
    var now: Date { Date.now }

    /// Reads the file.
    ///
    /// - Parameter isNew: Whether the file may be missing.
    /// - Returns: The keys.
    /// - Throws: ``CommandFailure`` with the line and the cause.
    func read(orCreate isNew: Bool = false) throws -> KeyFile {
        if isNew, !SecretFile.exists(self.file) { return try KeyFile() }
        return try self.failing { () throws(KeyRingError) in try KeyFile(contentsOf: self.file) }
    }

    /// Changes the file, which only its owner can read.
    func change(_ change: (KeyFile) throws(KeyRingError) -> KeyFile, orCreate isNew: Bool = false) throws {
        let file = try self.read(orCreate: isNew)
        let changed = try self.failing { () throws(KeyRingError) in try change(file) }
        try SecretFile.write(changed.text, to: self.file)
    }

    private func failing<Result>(_ body: () throws(KeyRingError) -> Result) throws -> Result {
        do { return try body() } catch {
            throw CommandFailure(ExitStatus.configuration, message: TerminalText.escaped("\(error)"))
        }
    }

    /// Reads the id of a key.
    static func id(_ text: String) throws -> UInt32 {
        guard text.utf8.count == 8, let id = UInt32(text, radix: 16) else {
            throw ValidationError("the id of a key has 8 hexadecimal digits; `holdfast keys list` shows it")
        }
        return id
    }
}

/// `holdfast keys new`.
struct KeysNewCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "new",
        abstract: "Add a random key; the first one of a file encrypts at once."
    )

    @OptionGroup var keys: KeyFileArgument

    func run() throws {
        let key = try EncryptionKey.random()
        try self.keys.change({ file throws(KeyRingError) in try file.adding(key, at: self.keys.now) }, orCreate: true)
        try Output.line(SealedValue.text(ofKeyID: key.id))
    }
}

/// `holdfast keys promote`.
struct KeysPromoteCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "promote",
        abstract: "Encrypt new values with a key; the former one still decrypts."
    )

    @OptionGroup var keys: KeyFileArgument
    @Argument(help: "The id of the key.", transform: KeyFileArgument.id) var id: UInt32
    @Option(
        name: .long,
        help: ArgumentHelp("How long all processes take to get a new file.", valueName: "duration"),
        transform: DurationText.parse
    )
    var distribution: Duration = .zero

    func run() throws {
        try self.keys.change { file throws(KeyRingError) in
            try file.promoting(self.id, at: self.keys.now, afterDistribution: self.distribution)
        }
    }
}

/// `holdfast keys retire`.
struct KeysRetireCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "retire",
        abstract: "Remove a key that no cached value needs any more."
    )

    @OptionGroup var keys: KeyFileArgument
    @Argument(help: "The id of the key.", transform: KeyFileArgument.id) var id: UInt32
    @Option(
        name: .long,
        help: ArgumentHelp(
            "The longest TTL of values, and the time until all processes have a new file (default: 30d).",
            valueName: "duration"
        ),
        transform: DurationText.parse
    )
    var lifetime: Duration = CacheLimits.longestLife

    func run() throws {
        try self.keys.change { file throws(KeyRingError) in
            try file.retiring(self.id, at: self.keys.now, afterLifetime: self.lifetime)
        }
    }
}

/// `holdfast keys list`.
struct KeysListCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "list",
        abstract: "Show the ids and roles of the keys, without the secrets."
    )

    @OptionGroup var keys: KeyFileArgument
    @OptionGroup var output: FormatOptions

    func run() throws {
        let entries = try self.keys.read().entries
        guard self.output.format == .table else {
            return try self.output.writeJSON(
                entries.map { entry in
                    .object([
                        "id": .string(SealedValue.text(ofKeyID: entry.key.id)),
                        "algorithm": .string(entry.key.algorithm.rawValue), "role": .string(entry.role.rawValue),
                        "since": .optional(entry.since?.formatted(.iso8601)),
                    ])
                }
            )
        }
        var table = TextTable([("ID", .left), ("ALGORITHM", .left), ("ROLE", .left), ("SINCE", .left)])
        for entry in entries {
            table.append([
                SealedValue.text(ofKeyID: entry.key.id), entry.key.algorithm.rawValue, entry.role.rawValue,
                entry.since?.formatted(.iso8601) ?? "-",
            ])
        }
        for line in table.lines(style: TerminalStyle.forOutput()) { try Output.line(line) }
    }
}
#endif
