// SPDX-License-Identifier: Apache-2.0

/// Runs a program for each notification.
///
/// ```swift
/// CommandAlertSink(["/usr/local/bin/send-sms", "+49 170 0000000"])
/// ```
///
/// The program gets the JSON of Alertmanager's webhooks on its standard input, and these variables:
///
/// | variable | content |
/// |---|---|
/// | `HOLDFAST_ALERT_STATUS` | `firing` or `resolved` |
/// | `HOLDFAST_ALERT_NAME` | the name of the most urgent alert |
/// | `HOLDFAST_ALERT_SEVERITY` | `warning` or `critical` |
/// | `HOLDFAST_ALERT_COUNT` | the number of alerts |
/// | `HOLDFAST_ALERT_TEXT` | a line for each alert, ten at most |
///
/// With the exit code 75 the program asks for another attempt, which follows after a pause. Any other one ends the
/// delivery, so that a program which fails after it has sent a message does not send it again and again.
public struct CommandAlertSink: AlertSink {
    /// A program to run.
    public struct Command: Sendable, Hashable {
        /// The program and its arguments.
        public let arguments: [String]
        /// Variables in addition to those of this process.
        public let environment: [String: String]
        /// The standard input.
        public let input: [UInt8]
    }

    /// Runs a program and returns its exit code.
    ///
    /// When the task is cancelled, it ends the program.
    public typealias Run = @Sendable (Command) async throws -> Int32

    /// The exit code that asks for another attempt; `EX_TEMPFAIL` of `sysexits.h`.
    private static let tryAgain: Int32 = 75

    /// How long the program may run.
    ///
    /// After that it is killed.
    public let timeLimit: Duration
    private let arguments: [String]
    private let run: Run

    /// Creates a sink.
    ///
    /// - Parameters:
    ///   - arguments: The program, which is searched in `PATH`, and its arguments. There is no shell.
    ///   - timeLimit: How long the program may run. After that it is killed, with all processes that it has started.
    public init(_ arguments: [String], timeLimit: Duration = .seconds(30)) {
        self.init(arguments, timeLimit: timeLimit) { try await AlertProgram.run($0) }
    }

    /// Creates a sink that starts processes in a way of its own.
    ///
    /// - Parameters:
    ///   - arguments: The program and its arguments.
    ///   - timeLimit: How long the program may run.
    ///   - run: Runs a program and returns its exit code. When the task is cancelled, it ends the program.
    public init(_ arguments: [String], timeLimit: Duration = .seconds(30), run: @escaping Run) {
        self.arguments = arguments
        self.timeLimit = timeLimit
        self.run = run
    }

    /// `command`.
    public var name: String { "command" }

    /// Runs the program.
    ///
    /// - Parameter notification: The alerts.
    /// - Throws: ``AlertRefusal`` if the program fails.
    public func deliver(_ notification: AlertNotification) async throws {
        let first = notification.alerts.first
        let command = Command(
            arguments: self.arguments,
            environment: [
                "HOLDFAST_ALERT_STATUS": notification.status.rawValue,
                "HOLDFAST_ALERT_NAME": AlertText.line(first?.name ?? ""),
                "HOLDFAST_ALERT_SEVERITY": first?.severity.rawValue ?? "",
                "HOLDFAST_ALERT_COUNT": "\(notification.alerts.count)",
                "HOLDFAST_ALERT_TEXT": notification.lines().joined(separator: "\n"),
            ],
            input: try AlertmanagerMessage(notification, receiver: self.name, externalURL: "").json()
        )
        let status: Int32
        do {
            status = try await self.run(command)
        } catch  where Task.isCancelled {
            throw AlertRefusal("the program was killed after \(AlertText.duration(self.timeLimit.inSeconds))")
        }
        switch status {
        case 0: return
        case _ where Task.isCancelled:
            throw AlertRefusal("the program was killed after \(AlertText.duration(self.timeLimit.inSeconds))")
        case Self.tryAgain: throw AlertDeliveryFailure(description: "the program asks for another attempt")
        default: throw AlertRefusal("the program ended with exit code \(status)")
        }
    }
}
