// SPDX-License-Identifier: Apache-2.0

import HoldfastKit

/// Locks, and what is built on them.
struct LockCases: Sendable {
    let locks: LockService
    let prefix: String

    func all() throws -> [Case] {
        let (locks, prefix) = (self.locks, self.prefix)
        let cycle = Case.Floor.commands(count: 2)
        let exclusive = Case.Floor.case(name: "lock")
        let names = try (0..<64).map { try Resource("\(prefix)/several/\($0)" as String) }
        return [
            Case(name: "lock", floor: cycle) { try await locks.withLock("\(prefix)/\($0 % 1000)") { _ in } },
            Case(name: "lock with a new name", floor: cycle) {
                try await locks.withLock("\(prefix)/new/\($0)") { _ in }
            },
            Case(name: "contended lock", floor: .commands(count: 1), taskCounts: [32]) { _ in
                try await locks.withLock("\(prefix)/contended") { _ in }
            },
            Case(name: "read lock", floor: exclusive) { _ in
                try await locks.withLock("\(prefix)/read", mode: .shared) { _ in }
            },
            Case(name: "permit", floor: exclusive) { _ in
                try await DistributedSemaphore("\(prefix)/permits", permits: 64, on: locks).withPermit { _ in }
            },
            Case(name: "each of 64 locks", floor: cycle, items: names.count, taskCounts: [1]) { _ in
                try await locks.withLocks(names) { _ in }
            },
            Case(name: "reservation of 2 locks", floor: .commands(count: 4)) { number in
                let seats: [Resource] = ["\(prefix)/seats/\(number)a", "\(prefix)/seats/\(number)b"]
                guard let reservation = try await locks.reserve(seats, for: .seconds(30)) else { return }
                try await locks.confirm(reservation) { _ in }
            },
            Case(name: "rate limit", floor: .commands(count: 1)) { number in
                let limiter = try RateLimiter(
                    "\(prefix)/rate",
                    limit: RateLimit(1000, per: .seconds(1), burst: 1000),
                    on: locks
                )
                _ = try await limiter.tryAcquire(for: "client \(number % 1000)")
            },
            Case(name: "once", floor: cycle) { number in
                _ = try await locks.once("\(prefix)/once/\(number)", keptFor: .seconds(60)) { _ in }
            },
            Case(name: "once, when it is done", floor: .commands(count: 1)) { number in
                _ = try await locks.once("\(prefix)/done/\(number % 32)", keptFor: .seconds(600)) { _ in }
            },
        ]
    }
}
