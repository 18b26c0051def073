// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastAccess
import HoldfastSystem
import Hummingbird
import NIOCore
import ServiceLifecycle

/// Server-sent events that follow the reads of the store.
///
/// The stream ends when the client leaves or the server ends, and with an event `denied` when the access of the client
/// ends. None of these waits for the store.
struct FeedStream: Sendable {
    /// The time between two checks of the access while no read arrives.
    private static let tick: Duration = .seconds(1)
    /// The number of ticks without a line after which a comment shows that the connection works.
    private static let heartbeat = 3

    let feed: SurveyFeed
    let caller: Caller
    let connection: ClientConnection?
    /// Whether the stream is for the page, which does not wait for a large store.
    ///
    /// It begins with the last read or with a part of the first one, and repeats the last one instead of a comment.
    var isForPage = false

    /// The time between two questions for a new read.
    private var poll: Duration { min(max(self.feed.interval, .milliseconds(100)), .milliseconds(250)) }

    private enum Step {
        case read(SurveyFeed.Snapshot)
        case tick
        case end
    }

    /// Writes the stream.
    ///
    /// - Parameters:
    ///   - writer: The body of the response.
    ///   - events: Returns the events of a new read, for the caller with the rules that it has then.
    /// - Throws: The error of the writer; `CancellationError`.
    @concurrent
    func write(
        to writer: inout any ResponseBodyWriter,
        events: (SurveyFeed.Snapshot, Caller) -> String
    ) async throws {
        try await writer.write(ByteBuffer(string: "retry: 2000\n\n"))
        try await withThrowingTaskGroup(of: Step.self) { steps in
            defer { steps.cancelAll() }
            steps.addTask { try await self.end() }
            steps.addTask { try await Self.nextTick() }
            steps.addTask { try await self.read(after: nil) }
            var (silentTicks, last) = (0, SurveyFeed.Snapshot?.none)
            while let step = try await steps.next() {
                let caller: Caller
                do throws(Problem) { caller = try self.admitted() } catch {
                    let data = JSONValue.object(error.json).text
                    return try await writer.write(ByteBuffer(string: "event: denied\ndata: \(data)\n\n"))
                }
                var text = ""
                switch step {
                case .end: return
                case .read(let snapshot):
                    text = events(snapshot, caller)
                    if self.isForPage { last = snapshot }
                    steps.addTask { try await self.read(after: snapshot) }
                case .tick:
                    silentTicks += 1
                    if silentTicks >= Self.heartbeat { text = last.map { events($0, caller) } ?? ": alive\n\n" }
                    steps.addTask { try await Self.nextTick() }
                }
                guard !text.isEmpty else { continue }
                try await writer.write(ByteBuffer(string: text))
                silentTicks = 0
            }
        }
        try await writer.finish(nil)
    }

    /// The caller with the rules that it has now.
    private func admitted() throws(Problem) -> Caller {
        let caller = try self.caller.reauthenticated()
        try caller.requireSome(.seeNames)
        return caller
    }

    /// Waits for a read that differs from the last one.
    private func read(after last: SurveyFeed.Snapshot?) async throws -> Step {
        if last == nil, self.isForPage, self.feed.last.period > self.feed.interval + Self.tick {
            return .read(self.feed.last)
        }
        // The next part of the first read follows at once.
        var isDue = last.map { !$0.isComplete && $0.problem == nil } ?? true
        while true {
            if !isDue { try await Task.sleep(for: self.poll, clock: .continuous) }
            let snapshot = try await self.feed.latest(acceptingPart: self.isForPage)
            if snapshot.number != last?.number || snapshot.problem != last?.problem { return .read(snapshot) }
            isDue = false
        }
    }

    private static func nextTick() async throws -> Step {
        try await Task.sleep(for: Self.tick, clock: .continuous)
        return .tick
    }

    /// Waits until the server ends or the client leaves.
    private func end() async throws -> Step {
        if let connection {
            try? await connection.whileOpen { try await gracefulShutdown() }
        } else {
            try await gracefulShutdown()
        }
        return .end
    }
}
#endif
