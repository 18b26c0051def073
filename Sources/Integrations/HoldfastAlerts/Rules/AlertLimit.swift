// SPDX-License-Identifier: Apache-2.0

/// The value at which an alert begins, and the one at which it can end.
///
/// The two differ, so that a value that moves around the limit does not begin and end an alert again and again.
public struct AlertLimit: Sendable, Hashable {
    /// The alert begins beyond this value.
    public let value: Double
    /// The alert can end at this value.
    public let end: Double
    /// Whether larger values are the problem.
    public let isMaximum: Bool

    /// An alert on values above a limit.
    ///
    /// - Parameters:
    ///   - limit: The largest value without an alert.
    ///   - end: The largest value at which an alert ends; by default 80 % of the limit.
    /// - Returns: The limit.
    public static func above(_ limit: Double, until end: Double? = nil) -> AlertLimit {
        AlertLimit(value: limit, end: min(end ?? (limit - 0.2 * abs(limit)), limit), isMaximum: true)
    }

    /// An alert on values below a limit.
    ///
    /// - Parameters:
    ///   - limit: The smallest value without an alert.
    ///   - end: The smallest value at which an alert ends; by default the limit.
    /// - Returns: The limit.
    public static func below(_ limit: Double, until end: Double? = nil) -> AlertLimit {
        AlertLimit(value: limit, end: max(end ?? limit, limit), isMaximum: false)
    }

    func verdict(on value: Double) -> Verdict {
        if self.isMaximum {
            return value > self.value ? .exceeded : value <= self.end ? .clear : .between
        }
        return value < self.value ? .exceeded : value >= self.end ? .clear : .between
    }
}

/// The result of one evaluation of a condition.
enum Verdict: Sendable {
    /// Beyond the limit.
    case exceeded
    /// Too good to begin an alert, and not good enough to end one.
    case between
    /// The condition does not hold.
    case clear
    /// There are no data, so nothing changes.
    case unknown
}
