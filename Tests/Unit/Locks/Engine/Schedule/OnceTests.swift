// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@Suite("Work that is done once", .timeLimit(.minutes(15)))
struct OnceTests {
    @Test("Of many who ask at the same time and later, one does the work")
    func once() throws {
        try Bench.run { bench in
            let other = try bench.distantNeighbour()
            let room = Occupancy()
            try await other.whileRunning {
                let results = try await withThrowingTaskGroup(of: Int?.self) { group in
                    for number in 0..<20 {
                        let locks = number.isMultiple(of: 2) ? bench.locks : other.locks
                        group.addTask {
                            try await bench.sleep(.milliseconds(number * 200))
                            return try await locks.once("message/42", keptFor: .seconds(3600)) { _ in
                                room.enter()
                                try await bench.sleep(.seconds(2))
                                return number
                            }
                        }
                    }
                    return try await group.reduce(into: []) { $0.append($1) }
                }
                #expect(results.compactMap(\.self) == [0])
            }
            #expect(room.visits == 1)
            #expect(try await bench.isFree("message/42"))
        }
    }

    @Test("Every name of a lock has a record of its own")
    func names() throws {
        try Bench.run { bench in
            let long = String(repeating: "é", count: 255)
            let names = ["a", "a/done", "a/done/done", "a/done/once", long + "/1", long + "/2"]
            for expected in [1, nil] {
                for name in names {
                    #expect(try await bench.locks.once(Resource(name), keptFor: .seconds(60)) { _ in 1 } == expected)
                }
            }
            // A lock with the name of a record is none.
            let lease = try await bench.locks.acquire("b/done")
            let work = bench.start { try await bench.locks.once("b", keptFor: .seconds(60)) { _ in 1 } }
            try await bench.sleep(.seconds(1))
            await lease.release()
            #expect(try await work.value == 1)
        }
    }

    @Test("A name that ends in a time has a lock of its own, which is no record")
    func namesWithTimes() throws {
        try Bench.run { bench in
            let (name, recorded): (Resource, Resource) = ("a/2026-12-18T03:00:00Z", "b/2026-12-18T03:00:00Z")
            #expect(
                try await bench.locks.once(name, keptFor: .seconds(60)) { $0.resource } == "a/2026-12-18T03:00:00Z/once"
            )
            let record = try await bench.locks.acquire(recorded, options: LockOptions(label: "done"))
            #expect(try await bench.locks.once(recorded, keptFor: .seconds(60)) { _ in 1 } == 1)
            await record.release()
        }
    }

    @Test("Work that throws is not done, and is done again after the store has forgotten it")
    func again() throws {
        struct Broken: Error {}
        try Bench.run(for: .seconds(10_000)) { bench in
            await #expect(throws: Broken.self) {
                try await bench.locks.once("m", keptFor: .seconds(3600)) { _ in throw Broken() }
            }
            #expect(try await bench.locks.once("m", keptFor: .seconds(3600)) { _ in 1 } == 1)
            try await bench.sleep(.seconds(3500))
            #expect(try await bench.locks.once("m", keptFor: .seconds(3600)) { _ in 2 } == nil)
            try await bench.sleep(.seconds(200))
            #expect(try await bench.locks.once("m", keptFor: .seconds(3600)) { _ in 3 } == 3)
        }
    }

    @Test("Work that is done is noted as soon as a silent store answers again")
    func silentStore() throws {
        try Bench.run { bench in
            let work = bench.start {
                try await bench.locks.once("m", keptFor: .seconds(3600), options: LockOptions(lease: .seconds(60))) {
                    _ in
                    bench.store.cutOff()
                    return 1
                }
            }
            try await bench.sleep(.seconds(20))
            bench.store.join()
            #expect(try await work.value == 1)
            #expect(try await bench.locks.once("m", keptFor: .seconds(3600)) { _ in 2 } == nil)
        }
    }

    @Test("A record whose reply is lost is not taken for that of another caller, and then withdrawn")
    func lostReply() throws {
        try Bench.run { bench in
            let tries = Collector<RequestID>()
            let result = try await bench.locks.once("m", keptFor: .seconds(3600)) { _ in
                bench.store.script.withLock { script in
                    script.afterAcquire = { request in
                        tries.append(request.id)
                        bench.store.script.withLock { $0.isCutOff = tries.values.count == 1 }
                        if tries.values.count == 1 { throw LockError(.storeUnavailable, "no reply") }
                    }
                }
                return 1
            }
            #expect(result == 1)
            try await bench.sleep(.seconds(10))
            #expect(try await bench.locks.once("m", keptFor: .seconds(3600)) { _ in 2 } == nil)
        }
    }

    @Test("Work that returns is done, though its task is cancelled and the store is away", arguments: [0, 2])
    func cancelled(outage: Int) throws {
        try Bench.run { bench in
            let work = bench.start {
                try await bench.locks.once("m", keptFor: .seconds(3600)) { _ in
                    try? await bench.sleep(.seconds(100))
                    return 1
                }
            }
            try await bench.sleep(.seconds(1))
            if outage > 0 { bench.store.cutOff() }
            work.cancel()
            try await bench.sleep(.seconds(outage))
            bench.store.join()
            #expect(try await work.value == 1)
            #expect(try await bench.locks.once("m", keptFor: .seconds(3600)) { _ in 2 } == nil)
        }
    }

    @Test("Work that returns is done, though its service has stopped")
    func stoppedService() throws {
        try Bench.run { bench in
            let other = try bench.distantNeighbour()
            let service = bench.start { try await other.locks.run() }
            let result = try await other.locks.once("m", keptFor: .seconds(3600)) { _ in
                service.cancel()
                try? await bench.sleep(.seconds(10))
                return 1
            }
            #expect(result == 1)
            #expect(try await bench.locks.once("m", keptFor: .seconds(3600)) { _ in 2 } == nil)
        }
    }

    @Test(
        "A lock that is lost after the work does not undo it; one that is lost before does",
        arguments: [true, false]
    )
    func lostLock(isAfter: Bool) throws {
        try Bench.run { bench in
            let work = bench.start {
                try await bench.locks.once("m", keptFor: .seconds(3600)) { _ in
                    bench.store.script.withLock {
                        $0.beforeAcquire = { _ in throw LockError(.storeUnavailable, "away") }
                    }
                    if !isAfter { try? await bench.sleep(.seconds(10)) }
                    return 1
                }
            }
            try await bench.sleep(.seconds(1))
            _ = try await bench.locks.forceRelease("m")
            try await bench.sleep(.seconds(1))
            bench.store.join()
            #expect(await lockErrorCode { _ = try await work.value } == (isAfter ? nil : .lost))
            #expect(try await bench.locks.once("m", keptFor: .seconds(3600)) { _ in 2 } == (isAfter ? nil : 2))
        }
    }

    @Test("A store that does not answer is waited for, and is never taken to have no record")
    func unknown() throws {
        try Bench.run { bench in
            try await bench.locks.once("m", keptFor: .seconds(3600)) { _ in }
            bench.store.cutOff()
            let code = await lockErrorCode { try await bench.locks.once("m", keptFor: .seconds(3600)) { _ in } }
            #expect(code == .storeUnavailable)
            let work = bench.start { try await bench.locks.once("m", keptFor: .seconds(3600)) { _ in 2 } }
            try await bench.sleep(.seconds(2))
            bench.store.join()
            #expect(try await work.value == nil)
        }
    }

    @Test("Work that reaches its time limit is cancelled and not done")
    func timeLimit() throws {
        try Bench.run { bench in
            let code = await lockErrorCode {
                try await bench.locks.once("m", keptFor: .seconds(3600), options: LockOptions(atMost: .seconds(5))) {
                    _ in try? await bench.sleep(.seconds(100))
                }
            }
            #expect(code == .lost)
            let again = try await bench.locks.once("m", keptFor: .seconds(3600)) { _ in 2 }
            #expect(again == 2)
        }
    }

    @Test("A time that the store cannot keep is refused before the work begins")
    func retention() throws {
        try Bench.run { bench in
            let error = await #expect(throws: LockError.self) {
                try await bench.locks.once("m", keptFor: .seconds(30 * 86_400 + 1)) { _ in Issue.record("it ran") }
            }
            #expect(error?.code == .invalidArgument)
        }
    }

    @Test("A lock that is released later stays held for that time, though its process does not renew it")
    func releaseLater() throws {
        try Bench.run(for: .seconds(2000)) { bench in
            let lease = try await bench.locks.acquire("job", lease: .seconds(10))
            try await lease.release(after: .seconds(300))
            let renewals = bench.store.count("renew")
            try await bench.sleep(.seconds(290))
            #expect(bench.store.count("renew") == renewals)
            #expect(try await bench.locks.tryAcquire("job") == nil)
            try await bench.sleep(.seconds(11))
            #expect(try await bench.isFree("job"))

            let tooLong = try await bench.locks.acquire("job")
            await #expect(throws: LockError.self) { try await tooLong.release(after: .seconds(86_401)) }
            try tooLong.checkValid()
            #expect(await tooLong.release() == .released)
        }
    }
}
