// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem
package import Logging
package import Synchronization

/// How important a line of the log is.
package enum LogLevel: Sendable, Comparable {
    case trace, debug, info, notice, warning, error
}

/// Where the lines of the log go.
package protocol LogSink: Sendable {
    /// The lowest level that is written.
    var level: LogLevel { get }

    /// Writes a line.
    func write(_ message: String, at level: LogLevel, fields: [String: String])
}

extension LogSink {
    /// Writes a line if its level is high enough.
    package func log(
        _ message: @autoclosure () -> String,
        at level: LogLevel,
        fields: @autoclosure () -> [String: String] = [:]
    ) {
        if level >= self.level { self.write(message(), at: level, fields: fields()) }
    }
}

/// Writes failures to standard error, for programs without a logger.
///
/// Of each kind of line it writes five at once, and then one every ten seconds.
package final class StandardErrorLog: LogSink {
    /// The log of all services of the process.
    package static let shared = StandardErrorLog { line in
        let write = StandardErrorLog.destination.withLock { $0 }
        write("\(WallClock.timestamp) \(line)\n")
    }

    /// Writes the lines of ``shared``.
    ///
    /// The test runner replaces it, to show each line with the test that logged it.
    package static let destination = Mutex<@Sendable (String) -> Void> { line in
        try? FileDescriptor(borrowing: 2).write(Array(line.utf8))
    }

    private static let limit = try? RateLimit(1, per: .seconds(10), burst: 4)

    package let level = LogLevel.notice
    private let output: @Sendable (String) -> Void
    private let state = Mutex((permits: RateLimitTable(), omitted: 0))

    /// Creates a log that passes its lines to a function.
    package init(_ output: @escaping @Sendable (String) -> Void) { self.output = output }

    package func write(_ message: String, at level: LogLevel, fields: [String: String]) {
        guard let limit = Self.limit else { return }
        // The end of a message can vary.
        let kind = Resource(escaping: String(message.prefix(16)))
        let omitted = self.state.withLock { state -> Int? in
            guard state.permits.take(1, of: kind, within: limit, at: Timestamp(nanoseconds: BootTime.now)).isAllowed
            else {
                state.omitted += 1
                return nil
            }
            defer { state.omitted = 0 }
            return state.omitted
        }
        guard let omitted else { return }
        let details = fields.sorted { $0.key < $1.key }.map { " \($0.key)=\($0.value.prefix(1000))" }.joined()
        let note = omitted > 0 ? " (\(omitted) earlier lines were left out)" : ""
        self.output(TerminalText.escaped("\(level) holdfast: \(message)\(details)\(note)"))
    }
}

/// Writes to a swift-log logger.
package struct LoggerSink: LogSink {
    private let logger: Logger

    /// Creates a sink.
    package init(_ logger: Logger) { self.logger = logger }

    package var level: LogLevel {
        switch self.logger.logLevel {
        case .trace: .trace
        case .debug: .debug
        case .info: .info
        case .notice: .notice
        case .warning: .warning
        case .error, .critical: .error
        }
    }

    package func write(_ message: String, at level: LogLevel, fields: [String: String]) {
        let level = Logger.Level(rawValue: "\(level)") ?? .error
        self.logger.log(level: level, "\(message)", metadata: fields.isEmpty ? nil : fields.mapValues { .string($0) })
    }
}
