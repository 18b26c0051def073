// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

extension StoreContract {
    /// The order of waiting requests.
    static let queues: [Case] = [
        Case("Requests are granted in order of arrival", if: handsOver) { bench in
            let name = try bench.resource()
            var (current, holder) = (try await bench.hold(name, by: bench.a), bench.a)
            var line: [LockRequest] = []
            for number in 0..<6 {
                let client = number.isMultiple(of: 2) ? bench.b : bench.a
                let request = bench.request(name, by: client)
                try bench.equal(try await bench.wait(request, by: client).position, to: number)
                line.append(request)
            }
            for (number, next) in line.enumerated() {
                let client = number.isMultiple(of: 2) ? bench.b : bench.a
                _ = try await holder.store.release(current.key)
                try await bench.granted(next, to: client)
                try await bench.take(next, by: client)
                (current, holder) = (next, client)
            }
        },
        Case("The reply to a queued request names the blocking holders", if: \.queues) { bench in
            let held = try await bench.hold(try bench.resource(), by: bench.a)
            let waiting = try await bench.wait(bench.request(held.resource, by: bench.b), by: bench.b)
            try bench.equal(waiting.blockers.map(\.reference), to: [held.id.reference])
            try bench.check(waiting.checkAfter > .zero, message: "the check is in the future")
            try bench.check(
                waiting.checkAfter <= held.lease + .seconds(2),
                message: "the check is not later than the end of the lease"
            )
        },
        Case("A waiter that sends its request again keeps its place", if: \.queues) { bench in
            let held = try await bench.hold(try bench.resource(), by: bench.a)
            let first = try await bench.enqueue(held.resource, by: bench.b)
            let second = try await bench.enqueue(held.resource, by: bench.a)
            for _ in 0..<3 { try bench.equal(try await bench.wait(first, by: bench.b).position, to: 0) }
            try bench.equal(try await bench.wait(second, by: bench.a).position, to: 1)
            try bench.equal(try await bench.a.store.status(of: held.resource).waiters.count, to: 2)
        },
        Case("Requests with a higher priority are granted first", if: prioritizes) { bench in
            let held = try await bench.hold(try bench.resource(), by: bench.a)
            let low = bench.request(held.resource, by: bench.a) { $0.priority = -50 }
            let middle = bench.request(held.resource, by: bench.a)
            let high = bench.request(held.resource, by: bench.b) { $0.priority = 50 }
            try bench.equal(try await bench.wait(low, by: bench.a).position, to: 0)
            try bench.equal(try await bench.wait(middle, by: bench.a).position, to: 0)
            try bench.equal(try await bench.wait(high, by: bench.b).position, to: 0)
            _ = try await bench.a.store.release(held.key)
            try await bench.granted(high, to: bench.b)
            try await bench.take(high, by: bench.b)
            _ = try await bench.b.store.release(high.key)
            try await bench.take(middle, by: bench.a)
            _ = try await bench.a.store.release(middle.key)
            try await bench.take(low, by: bench.a)
        },
        Case("A new request does not overtake the queue of a resource that was just released", if: handsOver) { bench in
            let held = try await bench.hold(try bench.resource(), by: bench.a)
            let first = try await bench.enqueue(held.resource, by: bench.b)
            _ = try await bench.a.store.release(held.key)
            let newcomer = bench.request(held.resource, by: bench.a) { $0.contention = .fail }
            guard case .busy = try await bench.a.store.acquire(newcomer) else {
                throw Violation(description: "a new request overtook the queue")
            }
            try await bench.take(first, by: bench.b)
        },
        Case("A withdrawn request leaves the queue, and a late copy of it is not granted", if: \.queues) {
            bench in
            let held = try await bench.hold(try bench.resource(), by: bench.a)
            let first = try await bench.enqueue(held.resource, by: bench.b)
            let second = try await bench.enqueue(held.resource, by: bench.a)
            try bench.equal(try await bench.b.store.withdraw(first.key), to: .withdrawn)
            try bench.equal(try await bench.b.store.withdraw(first.key), to: .notFound)
            try bench.equal(try await bench.b.store.acquire(first), to: .finished)
            try bench.equal(try await bench.wait(second, by: bench.a).position, to: 0)
            _ = try await bench.a.store.release(held.key)
            try await bench.granted(second, to: bench.a)
            try await bench.take(second, by: bench.a)
        },
        Case("The withdrawal of a granted request hands the lock over", if: handsOver) { bench in
            let held = try await bench.hold(try bench.resource(), by: bench.a)
            let first = try await bench.enqueue(held.resource, by: bench.b)
            let second = try await bench.enqueue(held.resource, by: bench.a)
            _ = try await bench.a.store.release(held.key)
            try bench.equal(try await bench.b.store.withdraw(first.key), to: .released)
            try await bench.granted(second, to: bench.a)
            try await bench.take(second, by: bench.a)
            try bench.equal(try await bench.b.store.acquire(first), to: .finished)
        },
        Case("An acquire that arrives after its withdrawal is not granted") { bench in
            let request = bench.request(try bench.resource(), by: bench.a)
            try bench.equal(try await bench.a.store.withdraw(request.key), to: .notFound)
            try bench.equal(try await bench.a.store.acquire(request), to: .finished)
            try bench.check(try await bench.a.store.status(of: request.resource).isFree, message: "nothing is left")
        },
        Case("A request leaves the queue at its wait limit", if: \.queues) { bench in
            let held = try await bench.hold(try bench.resource(), by: bench.a)
            let short = bench.subject.shortLease
            try await bench.wait(bench.request(held.resource, by: bench.b) { $0.waitLimit = short }, by: bench.b)
            try await bench.subject.pass(short * 2)
            let next = try await bench.enqueue(held.resource, by: bench.a)
            _ = try await bench.a.store.release(held.key)
            try await bench.take(next, by: bench.a)
        },
        Case("The wait limit of a request starts again when it is sent again", if: \.queues) { bench in
            let held = try await bench.hold(try bench.resource(), by: bench.a)
            let short = bench.subject.shortLease
            var longer = bench.request(held.resource, by: bench.b) { $0.waitLimit = short }
            var shorter = bench.request(held.resource, by: bench.b) { $0.waitLimit = .seconds(3600) }
            try await bench.wait(longer, by: bench.b)
            try await bench.wait(shorter, by: bench.b)
            (longer.waitLimit, shorter.waitLimit) = (.seconds(3600), short)
            try await bench.wait(longer, by: bench.b)
            try await bench.wait(shorter, by: bench.b)
            let last = try await bench.enqueue(held.resource, by: bench.a)
            try await bench.subject.pass(short * 2)
            try bench.equal(try await bench.wait(last, by: bench.a).position, to: 1)
            try bench.equal(try await bench.wait(longer, by: bench.b).position, to: 0)
        },
    ]

    /// Hand-overs.
    static let hands: [Case] = [
        Case("A release hands the lock over to the next waiter, which claims it", if: handsOver) { bench in
            let held = try await bench.hold(try bench.resource(), by: bench.a)
            let next = bench.request(held.resource, by: bench.b) { $0.claimTimeout = .seconds(30) }
            try await bench.wait(next, by: bench.b)
            _ = try await bench.a.store.release(held.key)
            let before = try await bench.b.store.status(of: held.resource)
            try bench.equal(before.holders.map(\.reference), to: [next.id.reference])
            if keepsLeases(bench.b.store.capabilities) {
                try bench.equal(before.holders.first?.isAccepting, to: true)
            }
            try bench.equal(before.waiters.count, to: 0)
            try await bench.granted(next, to: bench.b)
            let token = try await bench.take(next, by: bench.b)
            let after = try await bench.b.store.status(of: held.resource)
            try bench.equal(after.holders.first?.isAccepting, to: false)
            try bench.equal(after.holders.first?.fencingToken, to: token)
            try bench.check(
                after.holders.first?.remaining ?? .zero > .seconds(30),
                message: "the lease starts when the lock is claimed"
            )
        },
        Case("A hand-over that is not claimed passes to the next waiter", if: handsOver) { bench in
            let held = try await bench.hold(try bench.resource(), by: bench.a)
            let short = bench.subject.shortLease
            let dead = bench.request(held.resource, by: bench.a) { ($0.claimTimeout, $0.lockDelay) = (short, .zero) }
            try await bench.wait(dead, by: bench.a)
            let next = try await bench.enqueue(held.resource, by: bench.b)
            _ = try await bench.a.store.release(held.key)
            // If a release hands the lock over, the next waiter is notified.
            if keepsLeases(bench.b.store.capabilities) {
                try await bench.signal(to: bench.b, "check \(next.id)") { signal in
                    if case .check(next.id, after: let pause) = signal { pause <= short } else { false }
                }
            }
            try await bench.passShortLease()
            try await bench.take(next, by: bench.b)
        },
        Case(
            "A hand-over that is not claimed causes no lock delay",
            if: handsOverAndDelays
        ) { bench in
            let held = try await bench.hold(try bench.resource(), by: bench.a)
            let short = bench.subject.shortLease
            try await bench.wait(
                bench.request(held.resource, by: bench.a) { ($0.claimTimeout, $0.lockDelay) = (short, .seconds(60)) },
                by: bench.a
            )
            _ = try await bench.a.store.release(held.key)
            try await bench.passShortLease()
            try await bench.take(bench.request(held.resource, by: bench.b) { $0.contention = .fail }, by: bench.b)
        },
        Case("A renewal also claims a hand-over", if: handsOver) { bench in
            let held = try await bench.hold(try bench.resource(), by: bench.a)
            let short = bench.subject.shortLease
            let next = bench.request(held.resource, by: bench.b) { $0.claimTimeout = short }
            try await bench.wait(next, by: bench.b)
            _ = try await bench.a.store.release(held.key)
            try bench.equal(
                try await bench.b.store.renew([Renewal(key: next.key, lease: bench.longLease)]),
                to: [.renewed(revokeRequested: false)]
            )
            try await bench.passShortLease()
            try bench.equal(try await bench.b.store.release(next.key), to: .released)
        },
        Case("After a lease has expired, the lock is granted in queue order", if: handsOver) { bench in
            let name = try bench.resource()
            try await bench.take(bench.request(name, by: bench.a, lease: bench.subject.shortLease), by: bench.a)
            let first = try await bench.enqueue(name, by: bench.b)
            let second = try await bench.enqueue(name, by: bench.a)
            try await bench.passShortLease()
            try await bench.wait(second, by: bench.a)
            try await bench.granted(first, to: bench.b)
            try await bench.take(first, by: bench.b)
        },
    ]
}
