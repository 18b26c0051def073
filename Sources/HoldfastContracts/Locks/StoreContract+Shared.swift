// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

extension StoreContract {
    /// Readers, writers and permits.
    static let readers: [Case] = [
        Case("Readers share a lock, and a writer waits for all of them", if: shares) { bench in
            let name = try bench.resource()
            let first = bench.request(name, by: bench.a, mode: .shared)
            let second = bench.request(name, by: bench.b, mode: .shared)
            let firstToken = try await bench.take(first, by: bench.a)
            try bench.check(try await bench.take(second, by: bench.b) >= firstToken, message: "tokens do not decrease")
            let writer = try await bench.enqueue(name, by: bench.a)
            _ = try await bench.a.store.release(first.key)
            try await bench.wait(writer, by: bench.a)
            _ = try await bench.b.store.release(second.key)
            try await bench.granted(writer, to: bench.a)
            try bench.check(
                try await bench.take(writer, by: bench.a) > firstToken,
                message: "the writer's token is higher than those of the readers"
            )
        },
        Case("A waiting writer blocks new readers", if: handsOverToReaders) { bench in
            let name = try bench.resource()
            try await bench.take(bench.request(name, by: bench.a, mode: .shared), by: bench.a)
            _ = try await bench.enqueue(name, by: bench.b)
            try await bench.wait(bench.request(name, by: bench.a, mode: .shared), by: bench.a)
            let reply = try await bench.a.store.acquire(
                bench.request(name, by: bench.a, mode: .shared) { $0.contention = .fail }
            )
            guard case .busy = reply else { throw Violation(description: "a reader overtook a writer: \(reply)") }
        },
        Case("Adjacent readers of the queue are granted together", if: handsOverToReaders) { bench in
            let held = try await bench.hold(try bench.resource(), by: bench.a)
            let readers = (0..<3).map { _ in bench.request(held.resource, by: bench.b, mode: .shared) }
            for reader in readers { try await bench.wait(reader, by: bench.b) }
            let writer = try await bench.enqueue(held.resource, by: bench.a)
            let late = bench.request(held.resource, by: bench.b, mode: .shared)
            try await bench.wait(late, by: bench.b)
            _ = try await bench.a.store.release(held.key)
            for reader in readers { try await bench.granted(reader, to: bench.b) }
            for reader in readers { try await bench.take(reader, by: bench.b) }
            try await bench.wait(writer, by: bench.a)
            try await bench.wait(late, by: bench.b)
        },
        Case("Readers behind a withdrawn writer are granted at once", if: handsOverToReaders) { bench in
            let name = try bench.resource()
            try await bench.take(bench.request(name, by: bench.a, mode: .shared), by: bench.a)
            let writer = try await bench.enqueue(name, by: bench.a)
            let reader = bench.request(name, by: bench.b, mode: .shared)
            try await bench.wait(reader, by: bench.b)
            _ = try await bench.a.store.withdraw(writer.key)
            try await bench.granted(reader, to: bench.b)
            try await bench.take(reader, by: bench.b)
        },
        Case(
            "A reader with a higher priority than a waiting writer is granted at once",
            if: prioritizesReaders
        ) { bench in
            let name = try bench.resource()
            try await bench.take(bench.request(name, by: bench.a, mode: .shared), by: bench.a)
            let writer = try await bench.enqueue(name, by: bench.a)
            try await bench.take(bench.request(name, by: bench.b, mode: .shared) { $0.priority = 50 }, by: bench.b)
            try await bench.wait(writer, by: bench.a)
        },
        Case("The lease of each reader expires separately", if: shares) { bench in
            let name = try bench.resource()
            let dead = bench.request(name, by: bench.a, mode: .shared, lease: bench.subject.shortLease)
            let alive = bench.request(name, by: bench.b, mode: .shared)
            try await bench.take(dead, by: bench.a)
            try await bench.take(alive, by: bench.b)
            _ = try await bench.b.store.renew([Renewal(key: alive.key, lease: bench.longLease)])
            try await bench.passShortLease()
            let holders = try await bench.a.store.status(of: name).holders
            try bench.equal(holders.map(\.reference), to: [alive.id.reference])
            try bench.equal(try await bench.a.store.release(dead.key), to: .alreadyLost)
            _ = try await bench.b.store.release(alive.key)
            try await bench.take(bench.request(name, by: bench.a) { $0.contention = .fail }, by: bench.a)
        },
        Case("No more permits are granted than the semaphore has", if: givesPermits) {
            bench in
            let name = try bench.resource()
            let requests = (0..<4).map { _ in bench.request(name, by: bench.a, mode: .permit(of: 3)) }
            for request in requests.prefix(3) { try await bench.take(request, by: bench.a) }
            try await bench.wait(requests[3], by: bench.a)
            _ = try await bench.a.store.release(requests[1].key)
            try await bench.granted(requests[3], to: bench.a)
            try await bench.take(requests[3], by: bench.a)
        },
    ]

    /// Changes of the lock mode.
    static let conversions: [Case] = [
        Case("An upgrade waits for the readers and creates a new token", if: converts) { bench in
            let name = try bench.resource()
            let reader = bench.request(name, by: bench.a, mode: .shared)
            let upgrader = bench.request(name, by: bench.b, mode: .update)
            try await bench.take(reader, by: bench.a)
            let token = try await bench.take(upgrader, by: bench.b)
            guard case .busy(let blockers) = try await bench.b.store.convert(Conversion(upgrader.key, to: .exclusive))
            else {
                throw Violation(description: "an upgrade succeeded while there was a reader")
            }
            try bench.equal(blockers.map(\.reference), to: [reader.id.reference])
            _ = try await bench.a.store.release(reader.key)
            guard case .converted(let new) = try await bench.b.store.convert(Conversion(upgrader.key, to: .exclusive))
            else {
                throw Violation(description: "an upgrade without other holders failed")
            }
            try bench.check(new > token, message: "an upgrade creates a new token")
            try bench.equal(
                try await bench.b.store.convert(Conversion(upgrader.key, to: .exclusive)),
                to: .converted(new)
            )
            try bench.equal(try await bench.b.store.status(of: name).holders.map(\.mode), to: [.exclusive])
        },
        Case("A second holder in update mode has to wait", if: converts) { bench in
            let name = try bench.resource()
            try await bench.take(bench.request(name, by: bench.a, mode: .update), by: bench.a)
            try await bench.wait(bench.request(name, by: bench.b, mode: .update), by: bench.b)
        },
        Case("A downgrade keeps the token, admits readers and blocks writers", if: converts) { bench in
            let name = try bench.resource()
            let held = bench.request(name, by: bench.a)
            let token = try await bench.take(held, by: bench.a)
            let reader = bench.request(name, by: bench.b, mode: .shared)
            try await bench.wait(reader, by: bench.b)
            let writer = try await bench.enqueue(name, by: bench.a)
            try bench.equal(try await bench.a.store.convert(Conversion(held.key, to: .shared)), to: .converted(token))
            try await bench.granted(reader, to: bench.b)
            try await bench.take(reader, by: bench.b)
            _ = try await bench.b.store.release(reader.key)
            try await bench.wait(writer, by: bench.a)
            _ = try await bench.a.store.release(held.key)
            try await bench.take(writer, by: bench.a)
        },
        Case("A downgrade after a renewal keeps the remaining lease", if: converts) { bench in
            let name = try bench.resource()
            let short = bench.subject.shortLease
            let held = bench.request(name, by: bench.a, lease: short)
            try await bench.take(held, by: bench.a)
            _ = try await bench.a.store.renew([Renewal(key: held.key, lease: bench.longLease)])
            // After the end of the first lease, and long before the end of the renewed one.
            try await bench.passShortLease()
            guard case .converted = try await bench.a.store.convert(Conversion(held.key, to: .shared)) else {
                throw Violation(description: "a downgrade of a held lock was refused")
            }
            try await bench.subject.pass(.milliseconds(20))
            try await bench.wait(bench.request(name, by: bench.b), by: bench.b)
            try bench.equal(try await bench.a.store.release(held.key), to: .released)
        },
        Case("An upgrade waits for the end of a lock delay", if: convertsAndRests) { bench in
            let name = try bench.resource()
            let short = bench.subject.shortLease
            let upgrader = bench.request(name, by: bench.b, mode: .update)
            try await bench.take(upgrader, by: bench.b)
            let reader = bench.request(name, by: bench.a, mode: .shared, lease: short) { $0.lockDelay = short * 2 }
            try await bench.take(reader, by: bench.a)
            let conversion = Conversion(upgrader.key, to: .exclusive, contention: .queue)
            guard case .waiting = try await bench.b.store.convert(conversion) else {
                throw Violation(description: "an upgrade did not wait for a reader")
            }
            try await bench.passShortLease()
            guard case .waiting(let waiting) = try await bench.b.store.convert(conversion) else {
                throw Violation(description: "an upgrade did not wait for the lock delay of an expired reader")
            }
            try bench.check(waiting.checkAfter < .seconds(60), message: "the next check is after the lock delay")
            try await bench.subject.pass(short * 2)
            guard case .converted = try await bench.b.store.convert(conversion) else {
                throw Violation(description: "an upgrade waited beyond the lock delay")
            }
        },
        Case("A waiting upgrade blocks new readers and is complete when the last one leaves", if: converts) { bench in
            let name = try bench.resource()
            let reader = bench.request(name, by: bench.a, mode: .shared)
            let upgrader = bench.request(name, by: bench.b, mode: .update)
            try await bench.take(reader, by: bench.a)
            let token = try await bench.take(upgrader, by: bench.b)
            let conversion = Conversion(upgrader.key, to: .exclusive, contention: .queue)
            guard case .waiting(let waiting) = try await bench.b.store.convert(conversion) else {
                throw Violation(description: "an upgrade did not wait for a reader")
            }
            try bench.equal(waiting.blockers.map(\.reference), to: [reader.id.reference])
            let newcomer = bench.request(name, by: bench.a, mode: .shared)
            try await bench.wait(newcomer, by: bench.a)
            let waiters = try await bench.a.store.status(of: name).waiters
            try bench.equal(waiters.map(\.reference), to: [upgrader.id.reference, newcomer.id.reference])
            try bench.equal(waiters.first?.holding, to: [upgrader.id.reference])
            _ = try await bench.a.store.release(reader.key)
            try await bench.granted(upgrader, to: bench.b)
            guard case .converted(let new) = try await bench.b.store.convert(conversion) else {
                throw Violation(description: "an upgrade was not complete when the last reader had left")
            }
            try bench.check(new > token, message: "an upgrade creates a new token")
            _ = try await bench.b.store.release(upgrader.key)
            try await bench.granted(newcomer, to: bench.a)
        },
        Case("A conversion to the present mode cancels a waiting upgrade and admits readers", if: converts) {
            bench in
            let name = try bench.resource()
            let reader = bench.request(name, by: bench.a, mode: .shared)
            let upgrader = bench.request(name, by: bench.b, mode: .update)
            try await bench.take(reader, by: bench.a)
            let token = try await bench.take(upgrader, by: bench.b)
            _ = try await bench.b.store.convert(Conversion(upgrader.key, to: .exclusive, contention: .queue))
            let newcomer = bench.request(name, by: bench.a, mode: .shared)
            try await bench.wait(newcomer, by: bench.a)
            try bench.equal(
                try await bench.b.store.convert(Conversion(upgrader.key, to: .update)),
                to: .converted(token)
            )
            try await bench.granted(newcomer, to: bench.a)
            try await bench.take(newcomer, by: bench.a)
            try bench.equal(try await bench.a.store.status(of: name).waiters, to: [])
        },
        Case("A waiting upgrade is complete after the last reader dies", if: converts) { bench in
            let name = try bench.resource()
            let lease = bench.subject.shortLease
            try await bench.take(bench.request(name, by: bench.a, mode: .shared, lease: lease), by: bench.a)
            let upgrader = bench.request(name, by: bench.b, mode: .update)
            try await bench.take(upgrader, by: bench.b)
            let conversion = Conversion(upgrader.key, to: .exclusive, contention: .queue)
            guard case .waiting = try await bench.b.store.convert(conversion) else {
                throw Violation(description: "an upgrade did not wait for a reader")
            }
            try await bench.passShortLease()
            guard case .converted = try await bench.b.store.convert(conversion) else {
                throw Violation(description: "a dead reader blocks an upgrade")
            }
        },
        Case("A lock that is lost cannot be converted", if: converts) { bench in
            let held = try await bench.hold(try bench.resource(), by: bench.a)
            _ = try await bench.a.store.release(held.key)
            try bench.equal(try await bench.a.store.convert(Conversion(held.key, to: .shared)), to: .lost)
        },
    ]
}
