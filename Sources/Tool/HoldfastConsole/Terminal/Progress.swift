// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// A progress line on stderr, which is overwritten.
///
/// Nothing is printed if stderr is not a terminal.
package struct Progress: ~Copyable {
    /// The minimum time between two updates.
    private static let interval: Int64 = 200_000_000

    private let isShown = isatty(STDERR_FILENO) == 1
    private var last = BootTime.now
    private var isThere = false

    /// Creates a progress line, which is not printed yet.
    package init() {}

    /// Updates the line, unless it was updated a moment ago.
    ///
    /// - Parameter text: The progress; short, and safe for a terminal.
    package mutating func show(_ text: @autoclosure () -> String) {
        let now = BootTime.now
        guard self.isShown, now - self.last >= Self.interval else { return }
        self.last = now
        self.isThere = true
        try? Output.write("\r\u{1B}[K\(text())", to: STDERR_FILENO)
    }

    /// Removes the line.
    package mutating func clear() {
        if self.isThere { try? Output.write("\r\u{1B}[K", to: STDERR_FILENO) }
        self.isThere = false
    }

    deinit { if self.isThere { try? Output.write("\r\u{1B}[K", to: STDERR_FILENO) } }
}
