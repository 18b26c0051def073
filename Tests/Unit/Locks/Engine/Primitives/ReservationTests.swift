// SPDX-License-Identifier: Apache-2.0

import Foundation
import Holdfast
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("A reservation ends at its time, unless one caller confirms it", .timeLimit(.minutes(15)))
struct ReservationTests {
    private struct Declined: Error {}

    /// Runs a test with two seats that are reserved for ten minutes, and a further process.
    private func withSeats(_ body: @escaping @Sendable (Bench, Bench, Reservation) async throws -> Void) throws {
        try Bench.run(for: .seconds(2000)) { bench in
            let other = try bench.distantNeighbour()
            try await other.whileRunning {
                let made = try #require(try await bench.locks.reserve(["b", "a"], for: .seconds(600)))
                try await body(bench, other, JSONDecoder().decode(Reservation.self, from: JSONEncoder().encode(made)))
            }
        }
    }

    @Test func `it takes all resources or none`() throws {
        try self.withSeats { bench, other, seats in
            #expect(seats.resources == ["b", "a"])
            #expect(try await other.locks.reserve(["c", "a"], for: .seconds(600)) == nil)
            #expect(try await bench.isFree("c"))
            let nested = try await bench.locks.withLock("d") { _ in
                try await bench.locks.reserve(["d"], for: .seconds(9))
            }
            #expect(nested == nil)
        }
    }

    @Test func `a check does not prolong it, and its end is no temporary error`() throws {
        try self.withSeats { bench, other, seats in
            try await bench.sleep(.seconds(594))
            for _ in 0..<2 { #expect(try await other.locks.remainingTime(of: seats) == .seconds(6)) }
            try await bench.sleep(.seconds(6))
            #expect(try await other.locks.remainingTime(of: seats) == nil)
            let next = try #require(try await bench.locks.reserve(["a"], for: .seconds(600)))
            let error = await #expect(throws: LockError.self) {
                try await other.locks.confirm(seats) { _ in _ = Issue.record("the work ran") }
            }
            #expect(error?.code == .lost && error?.isTemporary == false && error?.httpStatus == 410)
            try await other.locks.cancel(seats)
            #expect(try await bench.locks.remainingTime(of: next) == .seconds(600))
        }
    }

    @Test func `work can outlast the end, and frees the resources when it returns`() throws {
        try self.withSeats { bench, other, seats in
            try await bench.sleep(.seconds(599))
            let booked = try await other.locks.confirm(seats) { held in
                try await bench.sleep(.seconds(100))
                #expect(try await bench.locks.reserve(["a"], for: .seconds(600)) == nil)
                return held.resources
            }
            #expect(booked == ["b", "a"])
            #expect(try await bench.isAllFree())
        }
    }

    @Test(arguments: [(work: 10, left: Duration?.some(.seconds(90))), (200, nil)], [false, true])
    func `work that fails or is cancelled leaves the original end`(
        time: (work: Int, left: Duration?),
        isCancelled: Bool
    )
        throws
    {
        try self.withSeats { bench, other, seats in
            try await bench.sleep(.seconds(500))
            let attempt = other.start {
                try await other.locks.confirm(seats) { _ in
                    try await bench.sleep(.seconds(isCancelled ? 1000 : time.work))
                    throw Declined()
                }
            }
            try await bench.sleep(.seconds(time.work))
            if isCancelled { attempt.cancel() }
            let error = await #expect(throws: (any Error).self) { try await attempt.value }
            #expect(isCancelled ? error is CancellationError : error is Declined)
            #expect(try await bench.locks.remainingTime(of: seats) == time.left)
            if time.left != nil { try await bench.locks.confirm(seats) { _ in } }
            #expect(try await bench.isAllFree())
        }
    }

    @Test(arguments: [false, true])
    func `a double click runs the work once, and a cancellation waits for it`(isOnOneReplica: Bool) throws {
        try self.withSeats { bench, other, seats in
            let first = other.start {
                try await other.locks.confirm(seats) { held in
                    try await bench.sleep(.seconds(5))
                    try held.checkValid()
                    #expect(try await !bench.isFree("a"))
                }
            }
            try await bench.sleep(.seconds(1))
            let locks = isOnOneReplica ? other.locks : bench.locks
            let cancellation = bench.start { try await locks.cancel(seats) }
            #expect(
                await lockErrorCode { try await locks.confirm(seats) { _ in _ = Issue.record("it ran twice") } }
                    == .lost
            )
            try await first.value
            try await cancellation.value
            #expect(try await bench.isAllFree())
        }
    }

    @Test func `one that has lost a resource has ended, and frees the others`() throws {
        try self.withSeats { bench, other, seats in
            _ = try await bench.locks.forceRelease("a")
            #expect(try await other.locks.remainingTime(of: seats) == nil)
            #expect(await lockErrorCode { try await other.locks.confirm(seats) { _ in } } == .lost)
            #expect(try await bench.isAllFree())
        }
    }

    @Test func `a loss that only the release finds is thrown`() throws {
        try self.withSeats { bench, other, seats in
            let code = await lockErrorCode {
                try await other.locks.confirm(seats) { _ in try await other.loseSilently("a") }
            }
            let isAllFree = try await bench.isAllFree()
            #expect(code == .lost)
            #expect(isAllFree)
        }
    }

    @Test func `a replica that is cut off stops its work, and another one can confirm`() throws {
        try self.withSeats { bench, other, seats in
            let first = other.start {
                try await other.locks.confirm(seats) { _ in try await bench.sleep(.seconds(300)) }
            }
            try await bench.sleep(.seconds(1))
            other.store.cutOff()
            try await bench.locks.confirm(seats) { held in
                #expect(await lockErrorCode { try await first.value } == .lost)
                other.store.join()
                try await bench.sleep(.seconds(60))
                try held.checkValid()
                #expect(try await !bench.isFree("a"))
            }
            #expect(try await bench.isAllFree())
        }
    }
}
