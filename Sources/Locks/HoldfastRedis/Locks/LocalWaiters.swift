// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The requests of one store that wait for each lock and accept a hand-over without a claim.
///
/// The type is a pure value without side effects. It may drop requests, which are then notified by a message.
struct LocalWaiters: Sendable {
    private var waiting: [Resource: Set<RequestID>] = [:]
    private var count = 0

    /// Returns whether a request waits for a lock.
    func isAwaited(_ resource: Resource) -> Bool { !self.waiting.isEmpty && self.waiting[resource] != nil }

    /// Returns the requests that wait for a lock.
    func waiters(for resource: Resource) -> [RequestID] { self.waiting[resource].map(Array.init) ?? [] }

    /// Adds a request.
    mutating func enter(_ request: GrantKey) {
        if self.count >= Limits.rememberedRequests { self = LocalWaiters() }
        if self.waiting[request.resource, default: []].insert(request.id).inserted { self.count += 1 }
    }

    /// Removes a request.
    mutating func leave(_ request: GrantKey) {
        guard !self.waiting.isEmpty, self.waiting[request.resource]?.remove(request.id) != nil else { return }
        self.count -= 1
        if self.waiting[request.resource]?.isEmpty == true { self.waiting[request.resource] = nil }
    }
}
