// SPDX-License-Identifier: Apache-2.0

/// Repeats alerts that still fire.
struct AlertReminders: Sendable {
    private let interval: Duration?
    /// When each firing alert was reported, in observed time.
    private var reportedAt: [Alert.Identity: Duration] = [:]

    /// - Parameter interval: The time between two reports; `nil` for one report only.
    init(interval: Duration?) { self.interval = interval }

    /// Finds the alerts that must be reported again.
    ///
    /// - Parameters:
    ///   - firing: All alerts that fire now.
    ///   - time: The time in which metrics were observed.
    /// - Returns: The reminders.
    mutating func due(firing: [Alert], at time: Duration) -> [Alert] {
        guard let interval = self.interval else { return [] }
        var former = self.reportedAt
        self.reportedAt = [:]
        var reminders: [Alert] = []
        for alert in firing {
            let reported = former.removeValue(forKey: alert.identity) ?? time
            let isDue = time > reported && time - reported >= interval
            self.reportedAt[alert.identity] = isDue ? time : reported
            guard isDue else { continue }
            var reminder = alert
            reminder.isReminder = true
            reminders.append(reminder)
        }
        return reminders
    }
}
