// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

extension StoreContract {
    /// Releases and the loss of locks.
    static let ends: [Case] = [
        Case("A lease expires on its own") { bench in
            let name = try bench.resource()
            try await bench.take(bench.request(name, by: bench.a, lease: bench.subject.shortLease), by: bench.a)
            try await bench.passShortLease()
            try bench.check(try await bench.b.store.status(of: name).isFree, message: "the name is free")
            try await bench.take(bench.request(name, by: bench.b) { $0.contention = .fail }, by: bench.b)
        },
        Case("A second release reports that the lock is already lost") { bench in
            let held = try await bench.hold(try bench.resource(), by: bench.a)
            try bench.equal(try await bench.a.store.release(held.key), to: .released)
            try bench.equal(try await bench.a.store.release(held.key), to: .alreadyLost)
        },
        Case("A renewal that is concurrent with a release does not restore the lock") { bench in
            let store = bench.a.store
            for _ in 0..<50 {
                let held = try await bench.hold(try bench.resource(), by: bench.a)
                let renewal = Renewal(key: held.key, lease: held.lease)
                async let renewed = store.renew([renewal])
                async let released = store.release(held.key)
                _ = try await renewed
                try bench.equal(try await released, to: .released)
                try bench.check(try await bench.b.store.status(of: held.resource).isFree, message: "the name is free")
                let late = try await store.renew([renewal])
                if case .lost? = late.first {
                } else {
                    try bench.check(false, message: "a renewal after the release reports a lost lock, not \(late)")
                }
                try bench.check(
                    try await bench.b.store.status(of: held.resource).isFree,
                    message: "the name stays free"
                )
            }
        },
        Case("The release of an unknown request changes nothing") { bench in
            let held = try await bench.hold(try bench.resource(), by: bench.a)
            let stranger = bench.request(held.resource, by: bench.b)
            try bench.equal(try await bench.b.store.release(stranger.key), to: .alreadyLost)
            try bench.equal(try await bench.a.store.release(held.key), to: .released)
        },
        Case("A release after the lease has expired does not affect the next holder") { bench in
            let name = try bench.resource()
            let old = bench.request(name, by: bench.a, lease: bench.subject.shortLease)
            try await bench.take(old, by: bench.a)
            try await bench.passShortLease()
            let successor = try await bench.hold(name, by: bench.b)
            try bench.equal(try await bench.a.store.release(old.key), to: .alreadyLost)
            try bench.equal(
                try await bench.b.store.status(of: name).holders.map(\.reference),
                to: [successor.id.reference]
            )
            try bench.equal(try await bench.b.store.release(successor.key), to: .released)
        },
        Case("The release of a waiting request changes nothing", if: \.queues) { bench in
            let held = try await bench.hold(try bench.resource(), by: bench.a)
            let waiter = try await bench.enqueue(held.resource, by: bench.b)
            try bench.equal(try await bench.b.store.release(waiter.key), to: .alreadyLost)
            try bench.equal(try await bench.a.store.status(of: held.resource).holders.count, to: 1)
        },
        Case("A lease that ends without a release causes a lock delay", if: \.delaysAfterLoss) { bench in
            let name = try bench.resource()
            let short = bench.subject.shortLease
            try await bench.take(
                bench.request(name, by: bench.a, lease: short) { $0.lockDelay = short * 4 },
                by: bench.a
            )
            try await bench.passShortLease()
            let early = try await bench.b.store.acquire(bench.request(name, by: bench.b) { $0.contention = .fail })
            try bench.equal(early, to: .busy(blockers: []))
            try bench.check(
                try await bench.b.store.status(of: name).restingFor ?? .zero > .zero,
                message: "the status shows the remaining lock delay"
            )
            try await bench.subject.pass(short * 4)
            try await bench.take(bench.request(name, by: bench.b) { $0.contention = .fail }, by: bench.b)
        },
        Case("A release causes no lock delay", if: \.delaysAfterLoss) { bench in
            let held = bench.request(try bench.resource(), by: bench.a) { $0.lockDelay = .seconds(60) }
            try await bench.take(held, by: bench.a)
            _ = try await bench.a.store.release(held.key)
            try await bench.take(bench.request(held.resource, by: bench.b) { $0.contention = .fail }, by: bench.b)
        },
        Case("A request that waits during a lock delay is granted afterwards", if: queuesAndDelays) { bench in
            let name = try bench.resource()
            let short = bench.subject.shortLease
            try await bench.take(
                bench.request(name, by: bench.a, lease: short) { $0.lockDelay = short * 2 },
                by: bench.a
            )
            let waiter = try await bench.enqueue(name, by: bench.b)
            try await bench.passShortLease()
            try bench.check(
                try await bench.wait(waiter, by: bench.b).checkAfter > .zero,
                message: "the next check is after the lock delay"
            )
            try await bench.subject.pass(short * 2)
            try await bench.take(waiter, by: bench.b)
        },
    ]

    /// Renewals.
    static let renewals: [Case] = [
        Case("A renewal keeps the lock beyond its first lease") { bench in
            let short = bench.subject.shortLease
            let held = bench.request(try bench.resource(), by: bench.a, lease: short)
            try await bench.take(held, by: bench.a)
            for _ in 0..<4 {
                try await bench.subject.pass(short / 2)
                try bench.equal(
                    try await bench.a.store.renew([Renewal(key: held.key, lease: short)]),
                    to: [.renewed(revokeRequested: false)]
                )
            }
            try bench.equal(try await bench.a.store.release(held.key), to: .released)
        },
        Case("A renewal never restores a lost lock") { bench in
            let name = try bench.resource()
            let short = bench.subject.shortLease
            let old = bench.request(name, by: bench.a, lease: short)
            try await bench.take(old, by: bench.a)
            try await bench.passShortLease()
            let other = try await bench.hold(name, by: bench.b)
            _ = try await bench.b.store.release(other.key)
            let reply = try await bench.a.store.renew([Renewal(key: old.key, lease: short)])
            try bench.equal(reply, to: [.lost(.expired)])
            try bench.check(try await bench.a.store.status(of: name).isFree, message: "the name stays free")
        },
        Case("A renewal after a release does not restore the lock") { bench in
            let held = try await bench.hold(try bench.resource(), by: bench.a)
            _ = try await bench.a.store.release(held.key)
            let reply = try await bench.a.store.renew([Renewal(key: held.key, lease: bench.longLease)])
            try bench.equal(reply, to: [.lost(.expired)])
            try bench.check(try await bench.a.store.status(of: held.resource).isFree, message: "the name stays free")
        },
        Case("The replies to a batch of renewals are in the order of the batch") { bench in
            var renewals: [Renewal] = []
            var expected: [RenewReply] = []
            for number in 0..<Limits.maximumRenewalBatch {
                let request = bench.request(try bench.resource("\(number)"), by: bench.a)
                renewals.append(Renewal(key: request.key, lease: bench.longLease))
                if number.isMultiple(of: 7) {
                    expected.append(.lost(.expired))
                } else {
                    try await bench.take(request, by: bench.a)
                    expected.append(.renewed(revokeRequested: false))
                }
            }
            try bench.check(try await bench.a.store.renew(renewals) == expected, message: "the replies are in order")
            for renewal in renewals { _ = try await bench.a.store.release(renewal.key) }
        },
        Case("A batch can be empty") { bench in try bench.equal(try await bench.a.store.renew([]), to: []) },
    ]
}
