// SPDX-License-Identifier: Apache-2.0

import CZooKeeper
import Synchronization

/// The log messages of the ZooKeeper client library.
///
/// The library has one log for the process. Because it writes a hundred lines per second while a server is down, at
/// most ten lines are passed on in ten seconds, and a message tells how many were left out. Hexadecimal numbers are
/// redacted, because they can be session IDs, and a client that knows the ID of a session can end it.
public enum ZooKeeperLog {
    /// The severity of a message.
    public enum Level: Int, Sendable, Comparable {
        /// An operation failed.
        case error = 1
        /// An unexpected condition that is not an error.
        case warning
        /// An informative message.
        case info

        /// Orders levels from the most to the least severe.
        public static func < (left: Level, right: Level) -> Bool { left.rawValue < right.rawValue }
    }

    /// The number of replies with an unknown result code, which were treated as refusals.
    public static var unknownCodes: Int { ClientLog.shared.unknownCodes }

    /// Sets the handler for log messages, and replaces the previous one.
    ///
    /// - Parameters:
    ///   - level: The least severe level to pass on.
    ///   - handler: The function that receives each message, or `nil` to stop. It runs on threads of the library and
    ///     must not block.
    public static func observe(upTo level: Level = .warning, _ handler: (@Sendable (Level, String) -> Void)?) {
        ClientLog.shared.observe(upTo: level, handler)
    }
}

/// The receiver of the client library's log lines.
final class ClientLog: Sendable {
    static let shared = ClientLog()

    /// The maximum number of lines that are passed on in each ``window``.
    private static let maximumLines = 10
    private static let window: Duration = .seconds(10)
    /// What the library says when a server closes the connection.
    private static let endOfStream = "Host is down"

    private struct State {
        var handler: (@Sendable (ZooKeeperLog.Level, String) -> Void)?
        var windowEnd: ContinuousClock.Instant = .now
        var passed = 0
        var dropped = 0
    }

    private let state = Mutex(State())
    /// The reason of the last failed connection, by port.
    private let failures = Mutex<[Int32: String]>([:])
    private let unknown = Atomic<Int>(0)

    private init() {
        // A handler can ask for more. The library writes few errors unless a server is down.
        zoo_set_debug_level(ZOO_LOG_LEVEL_ERROR)
    }

    func observe(upTo level: ZooKeeperLog.Level, _ handler: (@Sendable (ZooKeeperLog.Level, String) -> Void)?) {
        // A new state, so that the handler does not receive the count of lines that were dropped before.
        self.state.withLock { $0 = State(handler: handler) }
        zoo_set_debug_level(ZooLogLevel(rawValue: UInt32(handler == nil ? 1 : level.rawValue)))
    }

    /// The number of replies with an unknown result code.
    var unknownCodes: Int { self.unknown.load(ordering: .relaxed) }

    /// Counts a reply with an unknown result code, and logs it.
    func count(unknown code: ServerCode) {
        self.unknown.add(1, ordering: .relaxed)
        self.log("the server answered with a code that this version does not know: \(code.rawValue)", level: .warning)
    }

    /// Logs a message of this module.
    func log(_ text: String, level: ZooKeeperLog.Level) {
        // The format of the library's lines, so that the message counts towards the same limit.
        let name =
            switch level {
            case .error: "ERROR"
            case .warning: "WARN"
            case .info: "INFO"
            }
        self.take(":ZOO_\(name)@holdfast@0: \(text)")
    }

    /// Returns why the last connection to one of some ports failed, if the library has logged a reason.
    func failure(atAnyOf ports: some Sequence<Int32>) -> String? {
        let reason = self.failures.withLock { failures in ports.lazy.compactMap { failures[$0] }.first }
        guard reason == Self.endOfStream else { return reason }
        return
            "the server closed the connection, as it does without a majority, beyond maxClientCnxns, or after a restore until this session ends"
    }

    /// Returns whether a server at one of some ports has accepted the last connection, and then closed it.
    func wasClosed(atAnyOf ports: some Sequence<Int32>) -> Bool {
        let reasons = [Self.endOfStream, "Connection reset by peer", "Broken pipe"]
        return self.failures.withLock { failures in ports.contains { reasons.contains(failures[$0] ?? "") } }
    }

    /// Reads the port and the reason of a line such as `Socket 127.0.0.1:2181 zk retcode=-4, errno=111(Connection
    /// refused): server refused to accept the client`.
    static func failure(in line: String) -> (port: Int32, reason: String)? {
        guard let address = line.firstRange(of: "Socket ").map({ line[$0.upperBound...].prefix { $0 != " " } }),
            let port = address.lastIndex(of: ":").flatMap({ Int32(address[$0...].filter(\.isNumber)) }),
            let code = line.firstRange(of: "errno=").map({ line[$0.upperBound...] }),
            let start = code.firstIndex(of: "(")
        else { return nil }
        return (port, String(code[start...].dropFirst().prefix { $0 != ")" }))
    }

    /// Passes on a line such as `2026-11-23 10:00:00,000:123(0x7f):ZOO_WARN@function@12: text`.
    func take(_ line: String) {
        if let failure = Self.failure(in: line) { self.failures.withLock { $0[failure.port] = failure.reason } }
        let now = ContinuousClock.now
        let (handler, dropped) = self.state.withLock {
            state -> ((@Sendable (ZooKeeperLog.Level, String) -> Void)?, Int) in
            guard let handler = state.handler else { return (nil, 0) }
            if now >= state.windowEnd {
                state.windowEnd = now.advanced(by: Self.window)
                state.passed = 0
            }
            guard state.passed < Self.maximumLines else {
                state.dropped += 1
                return (nil, 0)
            }
            state.passed += 1
            defer { state.dropped = 0 }
            return (handler, state.dropped)
        }
        guard let handler else { return }
        if dropped > 0 { handler(.warning, "\(dropped) more lines of the ZooKeeper client were not shown") }
        let (level, text) = Self.read(line)
        handler(level, text)
    }

    /// Splits a line into its level and its text, and redacts numbers that can be credentials.
    static func read(_ line: String) -> (ZooKeeperLog.Level, String) {
        guard let marker = line.firstRange(of: ":ZOO_") else { return (.warning, Self.blackened(line)) }
        let rest = line[marker.upperBound...]
        let level: ZooKeeperLog.Level =
            rest.hasPrefix("ERROR") ? .error : rest.hasPrefix("WARN") ? .warning : .info
        guard let text = rest.firstRange(of: ": ") else { return (level, Self.blackened(String(rest))) }
        return (level, Self.blackened(String(rest[text.upperBound...])))
    }

    private static func blackened(_ text: String) -> String {
        var result = ""
        var rest = Substring(text)
        while let marker = rest.firstRange(of: "0x") {
            result += rest[..<marker.lowerBound]
            rest = rest[marker.upperBound...].drop { $0.isHexDigit }
            result += "0x…"
        }
        return String((result + rest).unicodeScalars.map { $0.value < 0x20 ? " " : Character($0) })
    }
}
