// SPDX-License-Identifier: Apache-2.0

/// Writes alerts to a log, one line each.
///
/// ```swift
/// LogAlertSink { line in logger.warning("\(line)") }
/// ```
public struct LogAlertSink: AlertSink {
    private let limit: Int
    private let write: @Sendable (String) -> Void

    /// Creates a sink.
    ///
    /// - Parameters:
    ///   - limit: The largest number of lines for alerts that begin or end together. The last line counts the others.
    ///   - write: Writes a line; must not block.
    public init(limit: Int = 10, write: @escaping @Sendable (String) -> Void) {
        self.limit = limit
        self.write = write
    }

    /// `log`.
    public var name: String { "log" }

    /// Writes the alerts.
    ///
    /// - Parameter notification: The alerts.
    public func deliver(_ notification: AlertNotification) async {
        for line in notification.lines(limit: self.limit) { self.write(line) }
    }
}
