// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem
import Synchronization

/// The size of a terminal in characters.
package struct TerminalSize: Sendable, Hashable {
    /// The number of columns.
    package var columns: Int
    /// The number of lines.
    package var lines: Int

    /// Creates a size.
    package init(columns: Int, lines: Int) {
        self.columns = columns
        self.lines = lines
    }
}

/// A full-screen page on a terminal, with the keys that the user presses.
///
/// The terminal gets its previous state back when the page is closed, and while Ctrl-Z stops the process.
package final class TerminalScreen: Sendable {
    private struct State {
        var isShown = false
        /// Whether Ctrl-Z stopped the process, so that the page must be shown again.
        var isStopped = false
    }

    private static let keyboard = STDIN_FILENO
    private static let output = STDOUT_FILENO
    /// The alternate screen without a cursor, and back.
    private static let (enter, leave) = ("\u{1B}[?1049h\u{1B}[?25l", "\u{1B}[?25h\u{1B}[?1049l")

    private let original: termios
    private let relay: SignalRelay
    private let state = Mutex(State())

    /// Whether stdin and stdout are a terminal that can show a page.
    package static func isAvailable(environment: Environment = .process) -> Bool {
        let terminal = environment["TERM"] ?? ""
        return isatty(Self.keyboard) == 1 && isatty(Self.output) == 1 && !terminal.isEmpty && terminal != "dumb"
    }

    /// Shows an empty page.
    ///
    /// - Parameter relay: Tells when Ctrl-Z stops the process.
    /// - Throws: ``CommandFailure`` if the terminal cannot be controlled.
    package init(relay: SignalRelay = .shared) throws {
        var settings = termios()
        guard tcgetattr(Self.keyboard, &settings) == 0 else {
            throw CommandFailure(ExitStatus.inputOutput, message: "cannot control the terminal: \(Errno.text)")
        }
        self.original = settings
        self.relay = relay
        self.show()
        relay.beforeStop { [weak self] in
            guard let self else { return }
            self.restore()
            self.state.withLock { $0.isStopped = true }
        }
    }

    deinit { self.close() }

    /// Gives the terminal its previous state back.
    package func close() {
        self.relay.beforeStop(nil)
        self.restore()
    }

    private func show() {
        var settings = self.original
        // Keys arrive at once and are not echoed. Ctrl-C and Ctrl-Z still send signals; Ctrl-S does not stop the output.
        settings.c_lflag &= ~tcflag_t(ICANON | ECHO)
        settings.c_iflag &= ~tcflag_t(IXON)
        self.state.withLock { state in
            guard !state.isShown else { return }
            tcsetattr(Self.keyboard, TCSANOW, &settings)
            try? Output.write(Self.enter, to: Self.output)
            state.isShown = true
        }
    }

    private func restore() {
        var settings = self.original
        self.state.withLock { state in
            guard state.isShown else { return }
            try? Output.write(Self.leave, to: Self.output)
            tcsetattr(Self.keyboard, TCSANOW, &settings)
            state.isShown = false
        }
    }

    /// The size of the terminal.
    package var size: TerminalSize {
        var size = winsize()
        guard ioctl(Self.output, UInt(TIOCGWINSZ), &size) == 0, size.ws_col > 0, size.ws_row > 0 else {
            return TerminalSize(columns: 80, lines: 24)
        }
        return TerminalSize(columns: Int(size.ws_col), lines: Int(size.ws_row))
    }

    /// Shows the page again after Ctrl-Z and `fg`.
    ///
    /// - Returns: Whether the page must be drawn.
    package func resumeAfterStop() -> Bool {
        // A process in the background must not touch the terminal.
        guard self.state.withLock({ $0.isStopped }), tcgetpgrp(Self.keyboard) == getpgrp() else { return false }
        self.state.withLock { $0.isStopped = false }
        self.show()
        return true
    }

    /// Draws lines from the top of the screen, and clears the rest.
    ///
    /// Does nothing while the terminal takes no output, so that a frozen connection does not block.
    ///
    /// - Parameter lines: Lines that fit into the terminal.
    /// - Throws: ``CommandFailure`` if the terminal is gone.
    package func draw(_ lines: [String]) throws {
        var ready = pollfd(fd: Self.output, events: Int16(POLLOUT), revents: 0)
        guard self.state.withLock({ $0.isShown }), poll(&ready, 1, 0) == 1 else { return }
        try Output.write(
            "\u{1B}[H" + lines.map { "\($0)\u{1B}[K" }.joined(separator: "\r\n") + "\u{1B}[J",
            to: Self.output
        )
    }

    /// The bytes of the keys that were pressed since the last call; `nil` when the terminal is gone.
    package func input() -> [UInt8]? {
        var ready = pollfd(fd: Self.keyboard, events: Int16(POLLIN), revents: 0)
        guard self.state.withLock({ $0.isShown }), poll(&ready, 1, 0) == 1 else { return [] }
        var bytes = [UInt8](repeating: 0, count: 1024)
        let count = read(Self.keyboard, &bytes, bytes.count)
        if count < 0, errno == EINTR || errno == EAGAIN { return [] }
        return count > 0 ? Array(bytes.prefix(count)) : nil
    }
}
