// SPDX-License-Identifier: Apache-2.0

/// Short options that are joined with a value, such as the `-nw10` that `flock` accepts.
///
/// The parser reads `-nw 10` and `-n -w10`, but would take the argument after `-nw10` for the value.
enum JoinedOptions {
    /// The arguments with the flags separated from the option that follows them.
    static func separated(_ arguments: [String]) -> [String] {
        arguments.flatMap { argument in
            let flags = argument.dropFirst().prefix { "nsxeq".contains($0) }
            let rest = argument.dropFirst(1 + flags.count)
            let isJoined = argument.first == "-" && !flags.isEmpty && rest.count > 1 && ["w", "E"].contains(rest.first)
            return isJoined ? ["-\(flags)", "-\(rest)"] : [argument]
        }
    }
}
