// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import Holdfast
import HoldfastCache
import HoldfastConsole
import HoldfastSystem
import HoldfastViews

/// `holdfast bench codecs`.
package struct CodecBenchCommand: AsyncParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "codecs",
        abstract: "Measure how values of a cache are encoded and compressed.",
        discussion: """
            Examples:
              holdfast bench codecs
              holdfast bench codecs page.html products.json

            Without files, prints the size and the time of each codec for a value of 1 KB. With files, prints what each \
            compression makes of their content.
            """
    )

    @Argument(help: "Files with one value each.", completion: .file()) var files: [String] = []
    @Option(name: .long, help: ArgumentHelp("How many seconds to measure each direction.", valueName: "n"))
    var seconds = 0.5
    @Flag(name: .long, help: "Print the value of 1 KB as JSON, for a comparison with other programs.")
    var sample = false

    /// Creates the command for the argument parser.
    package init() {}

    /// Rejects a time that measures nothing.
    package func validate() throws {
        guard self.seconds > 0, self.seconds <= 60 else {
            throw ValidationError("--seconds must be greater than 0 and at most 60")
        }
    }

    /// Runs the measurement.
    package func run() async throws {
        if self.sample {
            return try Output.line(
                String(decoding: try JSONCacheCodec().encode(CodecBench.Product.sample), as: UTF8.self)
            )
        }
        let bench = CodecBench(time: .seconds(self.seconds))
        if self.files.isEmpty {
            for result in try bench.codecs() { try Output.line(result.text) }
        }
        for file in self.files {
            let value = try Self.value(in: file)
            for result in try bench.measure(StoredValueReader.compressions, with: value, named: file) {
                try Output.line(result.text)
            }
        }
    }

    private static func value(in file: String) throws(CommandFailure) -> [UInt8] {
        do {
            if let value = try FileDescriptor(ifExists: file, flags: O_RDONLY)?.readAll(limit: CacheLimits.largestValue)
            {
                return Array(value)
            }
        } catch {
            throw CommandFailure(ExitStatus.inputOutput, message: TerminalText.escaped(error.message))
        }
        throw CommandFailure(ExitStatus.inputOutput, message: "there is no file \(TerminalText.escaped(file))")
    }
}
