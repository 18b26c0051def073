// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import HoldfastSystem
import HoldfastTerminal

extension PartialListing {
    /// Runs a command that prints a list, and fails after the output if a server is missing from it.
    package static func printing(_ command: () async throws -> Void) async throws {
        let listing = PartialListing()
        try await listing.run(command)
        guard let warning = listing.warning else { return }
        throw CommandFailure(ExitStatus.unavailable, message: TerminalText.escaped(warning))
    }
}
