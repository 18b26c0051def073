// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastAccess
import HoldfastCore
import HoldfastSystem
import HoldfastViews
import Hummingbird

/// The changes of locks as server-sent events.
///
/// They come from the reads of the store that all viewers share. A client that connects again sends the id of its last
/// event, and gets what it missed. An event `gap` comes first whenever changes may be missing.
struct EventStream: Sendable {
    let feed: SurveyFeed
    /// The id of the last event that the client has seen.
    let lastEvent: String?
    let pattern: ResourcePattern
    let caller: Caller
    let connection: ClientConnection?
    /// A read from before the response, so that no change after its head is missing.
    let start: SurveyFeed.Snapshot

    /// Writes events until the client leaves, its access ends, or the server ends.
    @concurrent
    func write(to writer: inout any ResponseBodyWriter) async throws {
        var cursor = EventCursor(
            lastEvent: self.lastEvent ?? self.start.history.id(of: self.start.history.end),
            pattern: self.pattern,
            interval: self.feed.interval
        )
        let stream = FeedStream(feed: self.feed, caller: self.caller, connection: self.connection)
        try await stream.write(to: &writer) { cursor.events(in: $0, for: $1) }
    }
}

/// What one client has been told, and the events that each read adds to it.
///
/// A pure value.
struct EventCursor: Sendable {
    /// Why changes may be missing.
    private enum Gap: String {
        /// The id of the client is from another server, or from this one before a restart.
        case unknownID
        /// More changes happened than the history keeps.
        case overflow
        /// A read of the store failed.
        case outage
        /// Two reads were too far apart.
        case unread
        /// The client may see other names than before.
        case accessChanged
    }

    /// How much later than planned a read can come without a gap.
    private static let tolerance: Duration = .milliseconds(1500)
    /// The number of reads without an event after which the client gets the current id.
    private static let readsBetweenIDs = 10

    private let lastEvent: String?
    private let pattern: ResourcePattern
    private let longestPause: Duration
    private var position: LockHistory.Position?
    private var rules: [AccessRule]?
    /// A gap that is reported with the next successful read.
    private var gap: Gap?
    private var isInOutage = false
    private var silentReads = Self.readsBetweenIDs

    /// Creates the cursor of a new connection.
    ///
    /// - Parameters:
    ///   - lastEvent: The id to continue after; `nil` to begin at the first read.
    ///   - pattern: The locks that the client asked for.
    ///   - interval: The planned time between two reads.
    init(lastEvent: String?, pattern: ResourcePattern, interval: Duration) {
        self.lastEvent = lastEvent
        self.pattern = pattern
        self.longestPause = interval + Self.tolerance
    }

    /// Returns the text of the events up to a read; empty if there are none.
    mutating func events(in snapshot: SurveyFeed.Snapshot, for caller: Caller) -> String {
        let (history, visible) = (snapshot.history, snapshot.visible(to: caller))
        if let rules, rules != caller.client.rules { self.gap = .accessChanged }
        self.rules = caller.client.rules
        let problem = visible.problem ?? (visible.isTruncated ? "the store has too many locks to follow them" : nil)
        defer { self.isInOutage = problem != nil }
        if let problem {
            self.gap = .outage
            // The id is none of any history, so that a client that connects again with it gets the gap too.
            return self.isInOutage ? "" : Self.text(of: "unavailable", id: "outage", data: ["detail": .string(problem)])
        }

        let known = self.position ?? (self.lastEvent.map(history.position(of:)) ?? history.end)
        let position = known ?? history.end
        var text = ""
        if let gap = self.gap ?? (known == nil ? .unknownID : self.gap(after: position, in: history)) {
            let id = history.id(of: history.resumption(after: position))
            text = Self.text(of: "gap", id: id, data: ["reason": .string(gap.rawValue)])
        }
        for entry in visible.changes(after: position) where self.pattern.matches(entry.change.resource) {
            text += Self.text(of: entry.change.kind.rawValue, id: history.id(of: entry.end), data: Self.data(of: entry))
        }
        (self.position, self.gap) = (history.end, nil)

        // An id without an event lets a client continue that has not got one, or none for a long time.
        if text.isEmpty, self.silentReads >= Self.readsBetweenIDs { text = "id:\(history.id(of: history.end))\n\n" }
        self.silentReads = text.isEmpty ? self.silentReads + 1 : 0
        return text
    }

    private func gap(after position: LockHistory.Position, in history: LockHistory) -> Gap? {
        if history.hasDropped(after: position) { return .overflow }
        return history.hasPause(longerThan: self.longestPause, after: position) ? .unread : nil
    }

    private static func data(of entry: LockHistory.Entry) -> JSONObject {
        [
            "name": .string(entry.change.resource.name), "at": .string(entry.clock),
            "owner": .optional(entry.change.owner?.description),
            "details": entry.change.holder.map(LockView.json) ?? entry.change.details,
        ]
    }

    private static func text(of event: String, id: String, data: JSONObject) -> String {
        "id: \(id)\nevent: \(event)\ndata: \(JSONValue.object(data).text)\n\n"
    }
}
#endif
