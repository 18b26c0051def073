// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
package import HoldfastSystem
package import HoldfastTerminal

extension OutputFormat: ExpressibleByArgument {}

/// The option `--format`.
package struct FormatOptions: ParsableArguments {
    /// The format.
    @Option(name: .long, help: "Print a table, one JSON value, or a JSON value on each line.")
    package var format: OutputFormat = .table

    /// Creates the options for the argument parser.
    package init() {}

    /// Writes values as one JSON list, or as one value on each line.
    package func writeJSON(_ values: [JSONValue]) throws {
        if self.format == .json {
            try Output.line(JSONValue.array(values).text)
        } else {
            for value in values { try Output.line(value.text) }
        }
    }
}
