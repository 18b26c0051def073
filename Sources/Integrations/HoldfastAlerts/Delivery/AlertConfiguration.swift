// SPDX-License-Identifier: Apache-2.0

/// The settings of an ``AlertService``.
public struct AlertConfiguration: Sendable {
    /// The time between two evaluations; 100 ms to a day.
    public var interval: Duration = .seconds(15)
    /// After this time, sinks get an alert again if it still fires.
    ///
    /// `nil`: they get it once.
    public var repeatInterval: Duration? = .seconds(14_400)
    /// Labels for all alerts, such as `["job": "checkout"]`.
    public var labels: [String: String] = [:]
    /// The largest number of alerts that wait for one sink.
    ///
    /// Beyond it, the oldest warnings are left out and counted.
    public var maximumWaiting = 1000
    /// Called with a sentence when metrics cannot be read or a sink fails; must not block.
    public var onFailure: @Sendable (String) -> Void = { _ in }

    /// Creates the default settings.
    public init() {}
}
