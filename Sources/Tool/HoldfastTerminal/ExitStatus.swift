// SPDX-License-Identifier: Apache-2.0

/// The exit codes of `holdfast`, which follow sysexits.h and differ from those of most commands.
package enum ExitStatus {
    /// Success.
    package static let success: Int32 = 0
    /// A check found a problem.
    package static let failure: Int32 = 1
    /// The arguments are wrong.
    package static let usage: Int32 = 64
    /// The input contains wrong data.
    package static let dataError: Int32 = 65
    /// The store could not be reached, or refused the request.
    package static let unavailable: Int32 = 69
    /// An internal error.
    package static let software: Int32 = 70
    /// The output could not be written.
    package static let inputOutput: Int32 = 74
    /// The lock was not acquired in time.
    package static let notAcquired: Int32 = 75
    /// The lock was lost, and the command was stopped.
    package static let lost: Int32 = 76
    /// A deadlock.
    package static let deadlock: Int32 = 77
    /// A setting is wrong.
    package static let configuration: Int32 = 78
    /// The command was stopped at its time limit; the same code as that of `timeout`.
    package static let timeLimit: Int32 = 124
    /// The command was found, but cannot be run; the same code as in shells.
    package static let notExecutable: Int32 = 126
    /// The command was not found; the same code as in shells.
    package static let notFound: Int32 = 127

    /// The exit code for a signal, the same as in shells.
    package static func signalled(_ signal: Int32) -> Int32 { 128 + signal }
}
