// SPDX-License-Identifier: Apache-2.0

import ArgumentParser

/// A command line of `run` without the `--` before the command, such as `holdfast run nightly df -h`.
///
/// The parser would take the `-h` of the command as a request for help and exit with 0, and cron would assume that the
/// command ran.
package enum ForgottenDashes {
    /// Inserts the missing `--` before the command.
    ///
    /// - Parameter arguments: The arguments from `run` on, without a `--`.
    /// - Returns: The arguments with the `--`, or `nil` if they do not contain a name and a command.
    package static func mended(_ arguments: [String]) -> [String]? {
        // The command begins at the second name that the parser finds; options of `run` can stand before it.
        for end in arguments.indices.dropFirst(2) {
            guard !Self.asksForHelp(arguments[end - 1]) else { return nil }
            let options = try? GuardOptions.parse(Array(arguments[1...end]))
            guard options?.shellLine == nil else { return nil }
            if options?.names.count == 2 { return arguments[..<end] + ["--"] + arguments[end...] }
        }
        return nil
    }

    private static func asksForHelp(_ word: String) -> Bool { ["-h", "-help", "--help", "--version"].contains(word) }
}
