// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
package import HoldfastSystem

#if os(Linux)
import CHoldfastProcess
#endif

/// The failure of a command: one line for the user, and the exit code.
package struct CommandFailure: Error, Sendable {
    /// The exit code.
    package let status: Int32
    /// One line with the next step, or `nil` if everything is already printed.
    package let message: String?
    /// The signal that ends the command, if there is one.
    package let signal: Int32?

    /// Creates a failure.
    package init(_ status: Int32, message: String? = nil) {
        self.status = status
        self.message = message
        self.signal = nil
    }

    /// Creates the failure of a command that a signal ended.
    ///
    /// The process then ends itself with the same signal instead of an exit code. This way, the calling shell stops its
    /// script after Ctrl-C, and systemd sees that the end was requested.
    package init(signal: Int32, _ message: String? = nil) {
        self.status = ExitStatus.signalled(signal)
        self.message = message
        self.signal = signal
    }

    /// Prints the message to stderr and ends the process.
    package func end() -> Never {
        if let message = self.message { Output.note(message) }
        #if os(Linux)
        if let signal = self.signal { hf_signals_die(signal) }
        #endif
        exit(self.status)
    }
}

/// The cause of a store's error, which can tell a mistake in the setup from other refusals.
package protocol StoreFailureCause: Error {
    /// Whether the user has to correct a setting.
    var isMisconfiguration: Bool { get }
}

extension CommandFailure {
    /// Returns the exit code for a store that cannot be used.
    package static func status(ofStoreBecause cause: (any Error)?) -> Int32 {
        (cause as? any StoreFailureCause)?.isMisconfiguration == true
            ? ExitStatus.configuration : ExitStatus.unavailable
    }

    /// Creates a failure from an error of the lock engine.
    package init(_ error: LockError) {
        self.init(Self.status(for: error), message: Self.message(for: error))
    }

    /// Creates the failure `cannot ACTION NAME: REASON` for a file that the user has named.
    package init(_ error: FileError, to action: String, name: String) {
        self.init(ExitStatus.configuration, message: "cannot \(action) \(name): \(error.reason)")
    }

    private static func status(for error: LockError) -> Int32 {
        switch error.code {
        case .timeout: ExitStatus.notAcquired
        case .lost, .fenced: ExitStatus.lost
        case .deadlock, .upgradeConflict: ExitStatus.deadlock
        case .invalidResource, .invalidArgument, .unsupported: ExitStatus.configuration
        case .storeUnavailable, .storeRefused, .storeCorrupted, .limitReached:
            Self.status(ofStoreBecause: error.underlying)
        default: ExitStatus.software
        }
    }

    private static func message(for error: LockError) -> String {
        let message = TerminalText.escaped(error.message)
        switch error.code {
        case .invalidResource:
            // The rest of the message contains advice for programmers.
            let problem = message.prefix { $0 != ";" }
            return "\(problem) (names are 1 to 512 bytes without control characters and braces)"
        case .storeUnavailable, .storeRefused, .storeCorrupted: return "\(message) (see `holdfast doctor`)"
        default: return message
        }
    }
}
