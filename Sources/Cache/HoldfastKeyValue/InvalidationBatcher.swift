// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache
import Synchronization

/// The arguments of one call of `CacheTier.invalidate`.
package struct Invalidation: Sendable {
    let scope: InvalidationScope
    let keepFor: Duration

    package init(_ scope: InvalidationScope, keepFor: Duration) {
        self.scope = scope
        self.keepFor = keepFor
    }
}

/// Combines the concurrent invalidations of a namespace into one write of its generation table.
///
/// All of them replace the same item, so of separate writes only one would succeed in each round. A caller that finds no
/// write in flight writes at once. Others queue, and the first of them then writes for all. Each caller waits for the
/// write with its invalidation, so nothing is sent for a call that has ended.
package final class InvalidationBatcher: Sendable {
    private enum Turn {
        case ended(Result<[UInt64], any Error>)
        /// The caller has to write its invalidations, with those of these others.
        case leads([Waiter])
    }

    private struct Waiter {
        let invalidations: [Invalidation]
        let caller: CheckedContinuation<Turn, Never>
    }

    /// The waiters of each namespace that has a write in flight.
    private let queues = Mutex<[[UInt8]: [Waiter]]>([:])

    package init() {}

    /// Stores an invalidation, together with those of other tasks.
    ///
    /// - Parameters:
    ///   - invalidation: The invalidation.
    ///   - namespace: The namespace.
    ///   - write: Stores invalidations of the namespace, and returns a generation for each.
    /// - Returns: The generation of the invalidation.
    /// - Throws: The error of `write`, which another task may have called.
    package func add(
        _ invalidation: Invalidation,
        in namespace: String,
        write: ([Invalidation]) async throws -> [UInt64]
    ) async throws -> UInt64 {
        try await self.add(all: [invalidation], in: namespace, write: write)[0]
    }

    /// Does the same for several invalidations, which stay in one write.
    func add(
        all invalidations: [Invalidation],
        in namespace: String,
        write: ([Invalidation]) async throws -> [UInt64]
    ) async throws -> [UInt64] {
        let name = Array(namespace.utf8)
        let others: [Waiter]
        switch await self.turn(of: invalidations, in: name) {
        case .ended(let result): return try result.get()
        case .leads(let waiters): others = waiters
        }
        do {
            let generations = try await write(invalidations + others.flatMap(\.invalidations))
            self.passOn(in: name)
            var rest = generations.dropFirst(invalidations.count)
            for other in others {
                other.caller.resume(returning: .ended(.success(Array(rest.prefix(other.invalidations.count)))))
                rest = rest.dropFirst(other.invalidations.count)
            }
            return Array(generations.prefix(invalidations.count))
        } catch let error as CancellationError {
            // The others were not cancelled.
            self.queues.withLock { $0[name] = others + ($0[name] ?? []) }
            self.passOn(in: name)
            throw error
        } catch {
            // All that wait fail too, so that none waits for several timeouts.
            let waiting = self.queues.withLock { $0.removeValue(forKey: name) ?? [] }
            for other in others + waiting { other.caller.resume(returning: .ended(.failure(error))) }
            throw error
        }
    }

    private func turn(of invalidations: [Invalidation], in name: [UInt8]) async -> Turn {
        await withCheckedContinuation { caller in
            let leads = self.queues.withLock { queues in
                guard queues[name] != nil else {
                    queues[name] = []
                    return true
                }
                queues[name]?.append(Waiter(invalidations: invalidations, caller: caller))
                return false
            }
            if leads { caller.resume(returning: .leads([])) }
        }
    }

    /// Lets the next waiter write.
    private func passOn(in name: [UInt8]) {
        let next = self.queues.withLock { queues in
            let queue = queues.removeValue(forKey: name) ?? []
            var room = CacheLimits.maximumBatch
            let next = queue.prefix { waiter in
                defer { room -= waiter.invalidations.count }
                return room > 0
            }
            if !queue.isEmpty { queues[name] = Array(queue.dropFirst(next.count)) }
            return Array(next)
        }
        next.first?.caller.resume(returning: .leads(Array(next.dropFirst())))
    }
}
