// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import HoldfastCache
import HoldfastConsole
import HoldfastSystem

/// `holdfast bench tier`.
package struct TierBenchCommand: AsyncParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "tier",
        abstract: "Measure the store that processes share cache entries in.",
        discussion: """
            Examples:
              holdfast bench tier --store file:/var/cache/shop
              holdfast bench tier --store redis://localhost --size 100000

            Prints the times of reads and writes by one caller, in microseconds.
            """
    )

    @Option(name: .long, help: ArgumentHelp("The size of each value in bytes.", valueName: "n")) var size = 1000
    @Option(name: .long, help: ArgumentHelp("The number of entries.", valueName: "n")) var entries = 1000
    @Option(name: .long, help: ArgumentHelp("How many seconds to write, and then to read.", valueName: "n"))
    var seconds = 1.0
    @OptionGroup var storage: StoreOptions

    /// Creates the command for the argument parser.
    package init() {}

    /// Rejects numbers that measure nothing.
    package func validate() throws {
        guard (0...CacheLimits.largestValue).contains(self.size) else {
            throw ValidationError("--size must be 0 to \(CacheLimits.largestValue)")
        }
        guard (1...1_000_000).contains(self.entries) else { throw ValidationError("--entries must be 1 to 1000000") }
        guard self.seconds > 0, self.seconds <= 60 else {
            throw ValidationError("--seconds must be greater than 0 and at most 60")
        }
    }

    /// Runs the measurement.
    package func run() async throws {
        let tier = try CacheParts.make(try self.storage.cachesURL(), timeout: CacheParts.operatorTimeout).tier
        let bench = TierBench(tier: tier, size: self.size, entries: self.entries, time: .seconds(self.seconds))
        try Output.line(try await bench.measure().text)
    }
}
