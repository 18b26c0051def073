// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@Suite("Leases that a session limits", .timeLimit(.minutes(15)))
struct SessionLeaseTests {
    @Test(arguments: [Duration.milliseconds(3500), .milliseconds(22_500)])
    func `the first lock gets the lease of the session that the servers grant`(granted: Duration) throws {
        try Bench.run { bench in
            bench.store.script.withLock { script in
                script.sessionLease = .milliseconds(3500)
                script.longestSessionLease = .milliseconds(22_500)
                script.beforeAcquire = { _ in bench.store.script.withLock { $0.sessionLease = granted } }
            }
            let service = try bench.neighbour()
            try await service.whileRunning {
                try await service.locks.withLock("a") { lease in
                    #expect(lease.grant.lease == granted)
                    #expect(lease.validUntil - bench.clock.now <= granted)
                }
                #expect(service.locks.capabilities.sessionLease == granted)
            }
        }
    }

    @Test(arguments: 0..<8)
    func `a holder outlasts an election of 16 s, whenever it begins`(start: Int) throws {
        try Bench.run { bench in
            bench.store.script.withLock { $0.sessionLease = .milliseconds(22_500) }
            let service = try bench.neighbour()
            try await service.whileRunning {
                try await service.locks.withLock("a") { lease in
                    try await bench.sleep(.seconds(start))
                    bench.store.cutOff()
                    try await bench.sleep(.seconds(16))
                    bench.store.join()
                    try await bench.sleep(.seconds(30))
                    try lease.checkValid()
                }
            }
        }
    }
}
