// SPDX-License-Identifier: Apache-2.0

import DequeModule
import HoldfastCore
import Synchronization

/// The tasks of a process that wait for something with a name, in order of arrival.
///
/// The first task of a line acts, and the others wait until it leaves.
final class WaitingLines: Sendable {
    /// The place of a task in a line.
    struct Place: Sendable {
        fileprivate let event = OneShotEvent()

        /// Waits until the task is the first of its line.
        ///
        /// - Parameters:
        ///   - deadline: When to stop waiting, or `nil` for no limit.
        ///   - clock: The clock of the deadline.
        /// - Returns: Whether the task is the first now.
        /// - Throws: `CancellationError`.
        func awaitTurn(until deadline: ContinuousClock.Instant?, on clock: any LeaseClock) async throws -> Bool {
            guard let deadline else { return try Self.isFirst(await self.event.wait()) }
            let event = self.event
            let reasons = await withTaskGroup(of: Void.self) { group in
                group.addTask {
                    try? await clock.sleep(until: deadline, tolerance: nil)
                    event.wake(.timer)
                }
                defer { group.cancelAll() }
                return await event.wait()
            }
            return try Self.isFirst(reasons)
        }

        private static func isFirst(_ reasons: OneShotEvent.Reasons) throws -> Bool {
            if reasons.contains(.cancelled) { throw CancellationError() }
            return reasons.contains(.admitted)
        }
    }

    private let lines = Mutex<[Resource: Deque<Place>]>([:])

    /// Returns whether any task waits.
    func exists(for name: Resource) -> Bool { self.lines.withLock { $0[name] != nil } }

    /// Adds a task to the end of a line.
    ///
    /// - Parameter name: The name.
    /// - Returns: Its place, which must be left.
    func enter(_ name: Resource) -> Place {
        let place = Place()
        self.lines.withLock { lines in
            if lines[name] == nil { place.event.wake(.admitted) }
            lines[name, default: []].append(place)
        }
        return place
    }

    /// Removes a task from a line.
    ///
    /// If it was the first, it is the turn of the next one.
    ///
    /// - Parameters:
    ///   - name: The name.
    ///   - place: The place of the task.
    func leave(_ name: Resource, place: Place) {
        let next = self.lines.withLock { lines -> Place? in
            guard var line = lines.removeValue(forKey: name) else { return nil }
            let index = line.firstIndex { $0.event === place.event }
            if let index { line.remove(at: index) }
            if !line.isEmpty { lines[name] = line }
            return index == 0 ? line.first : nil
        }
        next?.event.wake(.admitted)
    }
}
