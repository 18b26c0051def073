// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// Writes whole lines to stdout and stderr.
package enum Output {
    /// Writes a line to stdout.
    ///
    /// - Throws: ``CommandFailure`` if the reader has closed the pipe, so that `holdfast watch | head` ends.
    package static func line(_ text: String) throws { try Self.write(text + "\n", to: STDOUT_FILENO) }

    /// Writes text to stdout unchanged.
    ///
    /// - Throws: ``CommandFailure`` if the reader has closed the pipe.
    package static func text(_ text: String) throws { try Self.write(text, to: STDOUT_FILENO) }

    /// The maximum length of a message.
    ///
    /// A pipe that is ready for writing accepts this many bytes without blocking.
    private static let longestNote = 4000

    /// Writes a message to stderr, as one line that begins with the name of the program.
    ///
    /// Never blocks: the message is dropped if the pipe is full or the terminal is stopped.
    package static func note(_ text: String) {
        var ready = pollfd(fd: STDERR_FILENO, events: Int16(POLLOUT), revents: 0)
        guard poll(&ready, 1, 0) == 1, ready.revents & Int16(POLLOUT) != 0 else { return }
        try? Self.write("holdfast: \(text.prefix(Self.longestNote))\n", to: STDERR_FILENO)
    }

    /// Writes a line to stderr when somebody reads the answer at a terminal; a script has no use for it.
    package static func noteOnTerminal(_ text: @autoclosure () throws -> String) rethrows {
        if isatty(STDOUT_FILENO) == 1 { Self.note(try text()) }
    }

    /// Writes all of a string to a descriptor.
    ///
    /// - Throws: ``CommandFailure``.
    package static func write(_ text: String, to descriptor: Int32) throws {
        try Self.write(Array(text.utf8)[...], to: descriptor)
    }

    /// Writes all bytes to a descriptor.
    ///
    /// - Throws: ``CommandFailure``.
    package static func write(_ bytes: ArraySlice<UInt8>, to descriptor: Int32) throws {
        do {
            // Plain `write(2)`: output beyond the file size limit ends the program with SIGXFSZ, as it ends others.
            try FileDescriptor(borrowing: descriptor).write(bytes) {
                HoldfastSystem.write($0, $1.baseAddress, $1.count)
            }
        } catch {
            if error.code == EPIPE { throw CommandFailure(signal: SIGPIPE) }
            throw CommandFailure(ExitStatus.inputOutput, message: "cannot write: \(error.reason)")
        }
    }
}

/// Descriptions of system errors.
package enum Errno {
    /// The description of the thread's `errno`.
    package static var text: String { Self.text(for: errno) }

    /// The description of an error number.
    package static func text(for number: Int32) -> String { String(cString: strerror(number)) }
}
