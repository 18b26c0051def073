// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastAccess
import HoldfastConsole
import HoldfastCore
import HoldfastViews
import Hummingbird
import NIOCore
import ServiceLifecycle

/// The changes of locks as server-sent events.
///
/// They come from the reads of the store that all viewers share. A client that connects again sends the id of its last
/// event, and gets what it missed, or an event `gap` if that is not known any more.
struct EventStream: Sendable {
    /// The longest time without a line, so that proxies keep the connection.
    private static let heartbeat: Duration = .seconds(15)

    let feed: SurveyFeed
    /// The id of the last event that the client has seen.
    let lastEvent: String?
    let pattern: ResourcePattern
    let caller: Caller

    private func isVisible(_ lock: Resource) -> Bool {
        self.pattern.matches(lock) && self.caller.client.allows(.seeNames, lock: lock)
    }

    /// Writes events until the client leaves or the server ends.
    @concurrent
    func write(to writer: inout any ResponseBodyWriter) async throws {
        try await writer.write(ByteBuffer(string: "retry: 2000\n\n"))
        var history = try await self.feed.latest().history
        var next = history.nextNumber
        if let lastEvent {
            if let number = history.number(after: lastEvent) {
                next = number
            } else {
                try await writer.write(
                    ByteBuffer(string: Self.text(of: "gap", id: history.id(of: next - 1), data: [:]))
                )
            }
        }
        var silentSince = ContinuousClock.now
        while !Task.isShuttingDownGracefully {
            var text = ""
            for entry in history.entries(from: next) where self.isVisible(entry.change.resource) {
                text += Self.text(
                    of: entry.change.kind.rawValue,
                    id: history.id(of: entry.number),
                    data: Self.data(of: entry)
                )
            }
            next = history.nextNumber
            if text.isEmpty, .now - silentSince >= Self.heartbeat { text = ": alive\n\n" }
            if !text.isEmpty {
                try await writer.write(ByteBuffer(string: text))
                silentSince = .now
            }
            try await Task.sleep(for: self.feed.interval, clock: .continuous)
            history = try await self.feed.latest().history
        }
        try await writer.finish(nil)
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
