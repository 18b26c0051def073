// SPDX-License-Identifier: Apache-2.0

/// The alerts that wait for delivery to one sink.
///
/// Of each alert only the latest message waits. After an outage of the sink, people get the present state in few messages,
/// and not its history.
struct AlertDeliveryQueue: Sendable {
    private struct Entry: Sendable {
        var alert: Alert
        /// The position in the queue.
        let number: Int
    }

    /// The largest number of ongoing alerts in a notification.
    private static let maximumOngoing = 100
    private let grouping: AlertGrouping
    private let capacity: Int
    private var waiting: [Alert.Identity: Entry] = [:]
    private var inFlight: [Entry] = []
    /// All alerts that fire, whether they were delivered or not.
    private var firing: [Alert.Identity: Alert] = [:]
    private var nextNumber = 0
    private var omitted = 0
    private var omittedInFlight = 0
    private var failures = 0

    init(grouping: AlertGrouping, capacity: Int) {
        self.grouping = grouping
        self.capacity = max(capacity, 1)
    }

    /// Adds messages.
    ///
    /// If there are too many, critical ones stay before warnings, and new ones before old ones.
    mutating func add(_ alerts: [Alert]) {
        for alert in alerts {
            self.firing[alert.identity] = alert.status == .firing ? alert : nil
            var entry = Entry(alert: alert, number: self.nextNumber)
            self.nextNumber += 1
            if let older = self.waiting[alert.identity] { entry = Self.merge(older, with: alert) }
            self.waiting[alert.identity] = entry
        }
        guard self.waiting.count > self.capacity else { return }
        let sorted = self.waiting.values.sorted {
            ($0.alert.severity, $0.number) > ($1.alert.severity, $1.number)
        }
        for entry in sorted.dropFirst(self.capacity) { self.waiting[entry.alert.identity] = nil }
        self.omitted += sorted.count - self.capacity
    }

    /// Adds a reminder of each alert that fires.
    mutating func refresh() {
        self.add(
            self.firing.values.map { alert in
                var reminder = alert
                reminder.isReminder = true
                return reminder
            }
        )
    }

    /// The newer message, at the queue position of the older one.
    private static func merge(_ older: Entry, with alert: Alert) -> Entry {
        var entry = Entry(alert: alert, number: older.number)
        // If the alert has not been delivered yet, this is not a reminder.
        if !older.alert.isReminder { entry.alert.isReminder = false }
        return entry
    }

    /// Takes the alerts for the next delivery.
    ///
    /// - Returns: The notification, or `nil` if nothing waits.
    mutating func next() -> AlertNotification? {
        guard let first = self.waiting.values.min(by: { $0.number < $1.number })?.alert else { return nil }
        let isTogether = self.grouping == .together
        func isInGroup(_ alert: Alert) -> Bool { isTogether || alert.name == first.name }
        self.inFlight = self.waiting.values.filter { isInGroup($0.alert) }.sorted { $0.number < $1.number }
        for entry in self.inFlight { self.waiting[entry.alert.identity] = nil }
        (self.omittedInFlight, self.omitted) = (self.omitted, 0)
        let reported = Set(self.inFlight.map(\.alert.identity))
        let ongoing = self.firing.values.filter { isInGroup($0) && !reported.contains($0.identity) }
            .sorted { ($0.startsAt, $0.name) < ($1.startsAt, $1.name) }
        return AlertNotification(
            self.inFlight.map(\.alert),
            ongoing: Array(ongoing.prefix(Self.maximumOngoing)),
            groupLabels: isTogether ? [:] : ["alertname": first.name],
            omitted: self.omittedInFlight
        )
    }

    /// Ends a delivery that succeeded, or that is not retried.
    mutating func finish() {
        self.inFlight = []
        self.omittedInFlight = 0
        self.failures = 0
    }

    /// Puts the alerts of a failed delivery back, except those for which there is a newer message.
    ///
    /// - Returns: The pause before the next attempt: 1 s, which doubles up to a minute.
    mutating func retry() -> Duration {
        for entry in self.inFlight {
            let newer = self.waiting[entry.alert.identity]?.alert
            self.waiting[entry.alert.identity] = newer.map { Self.merge(entry, with: $0) } ?? entry
        }
        self.omitted += self.omittedInFlight
        self.inFlight = []
        self.omittedInFlight = 0
        self.add([])
        self.failures += 1
        return min(.seconds(1 << min(self.failures - 1, 6)), .seconds(60))
    }
}
