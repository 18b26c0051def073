// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import HoldfastAudit
import HoldfastCache
import HoldfastCompression
import HoldfastConsole
import HoldfastSystem

/// `holdfast cache train`.
package struct CacheTrainCommand: AsyncParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "train",
        abstract: "Make small values smaller with a dictionary of what they have in common.",
        discussion: """
            Example:
              holdfast cache train products

            The dictionary is made of the cache's own values and kept in the store. Services whose cache has a \
            SharedZstdCompression write with it two minutes later. Run the command again when the values have changed.
            """
    )

    @OptionGroup var target: CacheTarget
    @Option(help: "The most bytes of the dictionary.") var size = 32_768
    @Option(help: "The most values to read.") var samples = 5_000
    @OptionGroup var audit: AuditOptions

    /// Creates the command for the argument parser.
    package init() {}

    /// Rejects numbers that make no dictionary.
    package func validate() throws {
        guard self.size >= 256 else { throw ValidationError("--size must be 256 bytes or more") }
        guard self.samples > 0 else { throw ValidationError("--samples must be 1 or more") }
    }

    /// Trains a dictionary.
    package func run() async throws {
        #if Zstd
        let compression = SharedZstdCompression(for: self.target.namespace, in: try self.target.open().parts.tier)
        do {
            let change = AuditedChange(.cacheSet, of: self.target.namespace, details: [["command": "train"]])
            let dictionary = try await self.audit.recording(change) {
                try await compression.train(size: self.size, samples: self.samples)
            }
            try Output.line("dictionary \(dictionary.id) with \(dictionary.bytes.count) bytes")
        } catch let error as CompressionError {
            throw CommandFailure(ExitStatus.dataError, message: TerminalText.escaped(error.message))
        }
        #else
        throw CommandFailure(
            ExitStatus.configuration,
            message: "this program was built without zstd; install it with `make install`"
        )
        #endif
    }
}
