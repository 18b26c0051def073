// SPDX-License-Identifier: Apache-2.0

import Foundation
import Holdfast
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("One caller resumes a detached lock", .timeLimit(.minutes(15)))
struct ResumeTests {
    /// Runs a test with a detached lock and a further process, which has its own way to the store.
    private func withGrant(
        lease: Duration = .seconds(600),
        _ body: @escaping @Sendable (Bench, Bench, Grant) async throws -> Void
    ) throws {
        try Bench.run(for: .seconds(2000)) { bench in
            let other = try bench.distantNeighbour()
            try await other.whileRunning {
                try await body(bench, other, bench.locks.acquire("a", lease: lease).detach())
            }
        }
    }

    @Test
    func `a second resumer is refused for as long as the first one has the lock`() throws {
        try self.withGrant { bench, other, grant in
            let first = try await other.locks.resume(grant)
            for _ in 0..<3 {
                #expect(await lockErrorCode { _ = try await bench.locks.resume(grant) } == .timeout)
                try await bench.sleep(.seconds(300))
            }
            try first.checkValid()
            #expect(await first.release() == .released)
            #expect(await lockErrorCode { _ = try await bench.locks.resume(grant) } == .lost)
            #expect(try await bench.isAllFree())
        }
    }

    @Test
    func `the end of a detached lock is no temporary error`() throws {
        try self.withGrant { bench, other, grant in
            try await bench.sleep(.seconds(601))
            let error = await #expect(throws: LockError.self) { try await other.locks.resume(grant) }
            #expect(error?.code == .lost && error?.isTemporary == false && error?.httpStatus == 410)
        }
    }

    @Test
    func `the grant of a living holder is refused, also as JSON`() throws {
        try self.withGrant { bench, other, _ in
            let lease = try await bench.locks.acquire("b")
            let sent = try JSONDecoder().decode(Grant.self, from: JSONEncoder().encode(lease.grant))
            #expect(await lockErrorCode { _ = try await other.locks.resume(sent) } == .invalidArgument)
            #expect(await lease.release() == .released)
        }
    }

    @Test
    func `a detached grant has only the members that 0.7 wrote, and passes back and forth`() throws {
        try self.withGrant { bench, other, grant in
            let json = try JSONEncoder().encode(grant)
            let members = try #require(try JSONSerialization.jsonObject(with: json) as? [String: Any]).keys
            #expect(members.sorted() == ["fencingToken", "id", "lease", "mode", "owner", "resource", "validUntil"])
            let saved = try JSONDecoder().decode(Grant.self, from: json)
            let start = bench.clock.now
            for locks in [other.locks, bench.locks, other.locks] { _ = try await locks.resume(saved).detach() }
            #expect(bench.clock.now == start)
            #expect(try await bench.locks.resume(saved).release() == .released)
            #expect(try await bench.isAllFree())
        }
    }

    @Test(arguments: [Duration.seconds(3), .seconds(30), .seconds(600)])
    func `a resumer that is cut off stops before the next one gets the lock, and does not release it`(lease: Duration)
        throws
    {
        try self.withGrant(lease: lease) { bench, other, grant in
            let first = try await other.locks.resume(grant)
            try await bench.sleep(lease * 0.31)
            other.store.cutOff()
            let second = try await bench.locks.resume(grant)
            #expect(throws: LockError.self) { try first.checkValid() }
            other.store.join()
            #expect(await first.release() == .alreadyLost)
            try await second.renew()
            #expect(await second.release() == .released)
        }
    }
}
