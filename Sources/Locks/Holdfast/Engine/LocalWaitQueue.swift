// SPDX-License-Identifier: Apache-2.0

import DequeModule
package import HoldfastCore

/// The wait queue of one process, which admits requests to the store one after the other.
///
/// The type is a pure value without side effects. Requests of the same process exclude each other here, before anything
/// is sent, by the same mode rules as in the store. A process therefore has one entry in the store's queue for each
/// resource, however many of its tasks wait.
package struct LocalWaitQueue: Sendable {
    private struct Admitted {
        let id: RequestID
        var mode: LockMode
    }

    /// The admitted requests for one resource.
    ///
    /// Usually there is one, which is stored without an array.
    private struct AdmittedRequests {
        private var first: Admitted?
        private var others: [Admitted] = []

        init(_ first: Admitted? = nil) { self.first = first }

        var isEmpty: Bool { self.first == nil }

        /// Returns whether the given request is the only one.
        func isOnly(_ id: RequestID) -> Bool { self.first?.id == id && self.others.isEmpty }

        var modes: [LockMode] { (self.first.map { [$0.mode] } ?? []) + self.others.map(\.mode) }

        mutating func append(_ request: Admitted) {
            if self.first == nil { self.first = request } else { self.others.append(request) }
        }

        /// - Returns: Whether the request was admitted.
        mutating func remove(_ id: RequestID) -> Bool {
            if self.first?.id == id {
                self.first = self.others.isEmpty ? nil : self.others.removeFirst()
                return true
            }
            guard let index = self.others.firstIndex(where: { $0.id == id }) else { return false }
            self.others.remove(at: index)
            return true
        }

        /// - Returns: Whether the request is admitted.
        mutating func change(_ id: RequestID, to mode: LockMode) -> Bool {
            if self.first?.id == id {
                self.first?.mode = mode
                return true
            }
            guard let index = self.others.firstIndex(where: { $0.id == id }) else { return false }
            self.others[index].mode = mode
            return true
        }
    }

    private struct Queued {
        let id: RequestID
        let mode: LockMode
        let rank: Int64
    }

    private struct Entry {
        var admitted = AdmittedRequests()
        var queue: Deque<Queued> = []
    }

    /// The result of entering the queue.
    package enum Entrance: Sendable, Equatable {
        /// The request can be sent to the store.
        case admitted
        /// The request waits until ``leave(_:)`` or ``change(_:to:)`` returns its id.
        case queued
        /// The resource is in use, and the request does not wait.
        case refused
        /// The queue is full.
        case full
    }

    private var entries: [Resource: Entry] = [:]

    /// Creates an empty queue.
    package init() {}

    /// The number of resources with admitted or waiting requests.
    package var count: Int { self.entries.count }

    /// Admits a request, or adds it to the queue.
    ///
    /// - Parameters:
    ///   - request: The request.
    ///   - now: The current time, which orders the queue together with the priority; not needed for a free lock.
    /// - Returns: The state of the request.
    package mutating func enter(_ request: LockRequest, at now: @autoclosure () -> Timestamp) -> Entrance {
        guard var entry = self.entries.removeValue(forKey: request.resource) else {
            let admitted = AdmittedRequests(Admitted(id: request.id, mode: request.mode))
            self.entries[request.resource] = Entry(admitted: admitted)
            return .admitted
        }
        defer { self.entries[request.resource] = entry }
        let rank = now().nanoseconds - Limits.priorityHeadStart.nanoseconds * Int64(request.priority)
        let position = entry.queue.lastIndex { $0.rank <= rank }.map { $0 + 1 } ?? 0
        if position == 0, request.mode.isCompatible(with: entry.admitted.modes) {
            entry.admitted.append(Admitted(id: request.id, mode: request.mode))
            return .admitted
        }
        guard request.contention == .queue else { return .refused }
        guard entry.queue.count < Limits.maximumWaiters else { return .full }
        entry.queue.insert(Queued(id: request.id, mode: request.mode, rank: rank), at: position)
        return .queued
    }

    /// Admits a request that already holds the lock in the store, before all waiting requests.
    package mutating func admitHolder(_ request: LockRequest) {
        self.entries[request.resource, default: Entry()].admitted.append(Admitted(id: request.id, mode: request.mode))
    }

    /// Admits a waiting request, even if it is incompatible with the requests that are already admitted.
    package mutating func admitWaiting(_ request: GrantKey) {
        guard var entry = self.entries[request.resource],
            let index = entry.queue.firstIndex(where: { $0.id == request.id })
        else { return }
        entry.admitted.append(Admitted(id: request.id, mode: entry.queue.remove(at: index).mode))
        self.entries[request.resource] = entry
    }

    /// Records the new mode of an admitted request.
    ///
    /// - Returns: The ids of the waiting requests that are admitted because of it.
    package mutating func change(_ request: GrantKey, to mode: LockMode) -> [RequestID] {
        guard var entry = self.entries[request.resource], entry.admitted.change(request.id, to: mode) else { return [] }
        defer { self.entries[request.resource] = entry }
        return Self.admitNext(in: &entry)
    }

    /// Removes a request, whether it is admitted or waiting.
    ///
    /// - Returns: The ids of the waiting requests that are admitted because of it.
    package mutating func leave(_ request: GrantKey) -> [RequestID] {
        guard var entry = self.entries.removeValue(forKey: request.resource) else { return [] }
        if entry.queue.isEmpty, entry.admitted.isOnly(request.id) { return [] }
        if !entry.admitted.remove(request.id), let index = entry.queue.firstIndex(where: { $0.id == request.id }) {
            entry.queue.remove(at: index)
        }
        let admitted = Self.admitNext(in: &entry)
        if !entry.admitted.isEmpty || !entry.queue.isEmpty { self.entries[request.resource] = entry }
        return admitted
    }

    private static func admitNext(in entry: inout Entry) -> [RequestID] {
        var admitted: [RequestID] = []
        while let first = entry.queue.first, first.mode.isCompatible(with: entry.admitted.modes) {
            entry.queue.removeFirst()
            entry.admitted.append(Admitted(id: first.id, mode: first.mode))
            admitted.append(first.id)
        }
        return admitted
    }
}
