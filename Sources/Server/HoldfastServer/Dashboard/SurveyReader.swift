// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Holdfast
import HoldfastCore
import HoldfastSystem

/// Reads all locks of a store, on request in several parts.
actor SurveyReader {
    /// The locks that were counted and not kept.
    struct Omitted: Sendable {
        var locks = 0
        var holders = 0
        var waiters = 0
    }

    /// What was found so far.
    struct Reading: Sendable {
        var found: [ResourceStatus] = []
        var omitted = Omitted()
        var isComplete = false
        /// The time since the beginning in nanoseconds.
        var duration: Int64 = 0

        /// Keeps a lock, or only counts it above the limit; locks with waiters have as much room again.
        fileprivate mutating func add(_ status: ResourceStatus, limit: Int) {
            guard self.found.count >= (status.waiters.isEmpty ? limit : 2 * limit) else {
                return self.found.append(status)
            }
            self.omitted.locks += 1
            self.omitted.holders += status.holders.count
            self.omitted.waiters += status.waiterCount
        }
    }

    /// How long the first part takes.
    ///
    /// The parts grow, because all locks found so far are sorted for each.
    private static let firstPart: Int64 = 50_000_000

    private let survey: Survey
    private let limit: Int
    /// The rest of a read that is not complete, and when it began.
    private var rest: (locks: Survey.Iterator, start: Int64)?
    private var reading = Reading()

    init(_ survey: Survey, limit: Int) { (self.survey, self.limit) = (survey, limit) }

    /// Reads the locks, or the next part of them.
    ///
    /// - Throws: `LockError` if the store does not answer, and `CancellationError`; the next call begins anew.
    func read(inParts isPart: Bool) async throws -> Reading {
        var (rest, reading) = (
            self.rest ?? (locks: self.survey.makeAsyncIterator(), start: BootTime.now), self.reading
        )
        (self.rest, self.reading) = (nil, Reading())
        let end = isPart ? BootTime.now + max(Self.firstPart, BootTime.now - rest.start) : .max
        while !reading.isComplete, BootTime.now < end {
            if let status = try await rest.locks.next() {
                // The checks of the store would show as events and as holders.
                if !LockService.isProbe(status.resource) { reading.add(status, limit: self.limit) }
            } else {
                reading.isComplete = true
            }
        }
        reading.duration = BootTime.now - rest.start
        if !reading.isComplete { (self.rest, self.reading) = (rest, reading) }
        return reading
    }
}
#endif
