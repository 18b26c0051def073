// SPDX-License-Identifier: Apache-2.0

/// A destination for alerts.
///
/// ```swift
/// struct ChatSink: AlertSink {
///     func deliver(_ notification: AlertNotification) async throws {
///         try await chat.post(notification.lines().joined(separator: "\n"))
///     }
/// }
/// ```
public protocol AlertSink: Sendable {
    /// The name of the sink in messages about failures.
    var name: String { get }
    /// Which alerts are delivered together.
    var grouping: AlertGrouping { get }
    /// How long one delivery may take. After that it is cancelled and counts as failed.
    var timeLimit: Duration { get }
    /// How often the sink needs all firing alerts again, because its receiver forgets them; `nil` if it does not.
    var refreshInterval: Duration? { get }

    /// Delivers alerts.
    ///
    /// Calls follow each other. A notification can arrive twice if the sink failed after it had delivered.
    ///
    /// - Parameter notification: The alerts.
    /// - Throws: ``AlertRefusal`` if another attempt is pointless. After any other error the delivery is repeated.
    func deliver(_ notification: AlertNotification) async throws
}

extension AlertSink {
    /// The name of the type.
    public var name: String { "\(Self.self)" }
    /// All alerts together.
    public var grouping: AlertGrouping { .together }
    /// 30 s.
    public var timeLimit: Duration { .seconds(30) }
    /// `nil`.
    public var refreshInterval: Duration? { nil }
}

/// Which alerts are delivered in one notification.
public enum AlertGrouping: Sendable, Hashable {
    /// All that wait for delivery.
    case together
    /// Those of one rule.
    case byRule
}

/// The error of a sink that will never accept a notification.
public struct AlertRefusal: Error, Sendable, Hashable, CustomStringConvertible {
    /// The reason.
    public let description: String

    /// Creates an error.
    ///
    /// - Parameter reason: The reason, without secrets.
    public init(_ reason: String) { self.description = reason }
}

/// The error of a sink that may accept the notification later.
struct AlertDeliveryFailure: Error, CustomStringConvertible {
    let description: String
}
