// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// A sequence of the values of something in a store: the current value, and then each new value that a poll finds.
///
/// Each poll takes one round trip. The sequence polls only while a caller waits for the next value. A value that
/// changes and changes back between two polls is not reported. If the store fails, the sequence continues to
/// poll, so the last value can be outdated. The sequence ends when the reading task is cancelled.
public struct Changes<Element: Sendable & Equatable>: AsyncSequence, Sendable {
    /// The default time between two polls.
    public static var defaultInterval: Duration { .seconds(1) }
    /// The shortest time between two polls.
    ///
    /// Each poll is a round trip for each reader.
    public static var minimumInterval: Duration { .milliseconds(10) }

    private let resource: Resource
    private let interval: Duration
    private let engine: Engine
    private let look: @Sendable () async throws -> Element

    init(
        of resource: Resource,
        every interval: Duration,
        in engine: Engine,
        look: @escaping @Sendable () async throws -> Element
    ) {
        (self.resource, self.interval, self.engine, self.look) = (resource, interval, engine, look)
    }

    /// Checks that an interval is within its range.
    static func check(_ interval: Duration) throws(LockError) {
        guard (Self.minimumInterval...Limits.maximumLease).contains(interval) else {
            throw LockError(.invalidArgument, "the interval between polls must be 10 ms to 24 h, not \(interval.brief)")
        }
    }

    /// Creates an iterator that starts with the current value.
    public func makeAsyncIterator() -> Iterator { Iterator(changes: self) }

    /// Polls the store for new values.
    public struct Iterator: AsyncIteratorProtocol {
        private let changes: Changes
        private let work: BackgroundWork
        private var last: Element?
        private var lookedAt: ContinuousClock.Instant?

        init(changes: Changes) {
            self.changes = changes
            self.work = BackgroundWork("observation", of: changes.resource, in: changes.engine)
        }

        /// Waits for the next value that differs from the previous one.
        ///
        /// - Returns: The value, or `nil` when the task is cancelled.
        /// - Throws: ``LockError`` when the store refuses the first read. After any other error it is polled again.
        public mutating func next() async throws -> Element? {
            while !Task.isCancelled {
                if let lookedAt {
                    let due = lookedAt.advanced(by: self.changes.interval)
                    do { try await self.changes.engine.clock.sleep(until: due, tolerance: nil) } catch { return nil }
                }
                self.lookedAt = self.changes.engine.clock.now
                do {
                    let value = try await self.work.attempt(self.changes.look)
                    guard value != self.last else { continue }
                    self.last = value
                    return value
                } catch  where self.work.waitsOut(error) {
                    continue
                }
            }
            return nil
        }
    }
}
