// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

extension StoreContract {
    /// The functions for operators.
    static let operators: [Case] = [
        Case("A revocation asks the holder and does not end its hold") { bench in
            let held = try await bench.hold(try bench.resource(), by: bench.a)
            let reply = try await bench.b.store.revoke(held.resource)
            try bench.equal(reply.asked.map(\.reference), to: [held.id.reference])
            try await bench.signal(to: bench.a, "revokeRequested") { $0 == .revokeRequested(held.id) }
            try bench.equal(
                try await bench.a.store.renew([Renewal(key: held.key, lease: bench.longLease)]),
                to: [.renewed(revokeRequested: true)]
            )
            try bench.equal(try await bench.a.store.release(held.key), to: .released)
        },
        Case("A revocation of a free resource has no effect") { bench in
            try bench.equal(try await bench.a.store.revoke(try bench.resource()).asked, to: [])
        },
        Case("A revocation does not apply to the next holder", if: \.queues) { bench in
            let held = try await bench.hold(try bench.resource(), by: bench.a)
            let next = try await bench.enqueue(held.resource, by: bench.b)
            _ = try await bench.b.store.revoke(held.resource)
            _ = try await bench.a.store.release(held.key)
            try await bench.take(next, by: bench.b)
            try bench.equal(
                try await bench.b.store.renew([Renewal(key: next.key, lease: bench.longLease)]),
                to: [.renewed(revokeRequested: false)]
            )
        },
        Case("A lock that is taken by force is reported to its holder and handed over", if: handsOver) { bench in
            let held = try await bench.hold(try bench.resource(), by: bench.a)
            let next = try await bench.enqueue(held.resource, by: bench.b)
            let former = try await bench.b.store.forceRelease(held.resource)
            try bench.equal(former.map(\.reference), to: [held.id.reference])
            try await bench.signal(to: bench.a, "lost") { $0 == .lost(held.id, .forced) }
            try await bench.granted(next, to: bench.b)
            try await bench.take(next, by: bench.b)
            let renewal = Renewal(key: held.key, lease: bench.longLease)
            guard case .lost = try await bench.a.store.renew([renewal]).first else {
                throw Violation(description: "a lock that was taken by force was renewed")
            }
            try bench.equal(try await bench.a.store.release(held.key), to: .alreadyLost)
            try bench.equal(try await bench.a.store.acquire(held), to: .finished)
            try bench.equal(try await bench.b.store.release(next.key), to: .released)
        },
        Case("Taking a free resource by force has no effect") { bench in
            try bench.equal(try await bench.a.store.forceRelease(try bench.resource()), to: [])
        },
        Case("A lock that is taken by force causes a lock delay", if: \.delaysAfterLoss) { bench in
            let held = bench.request(try bench.resource(), by: bench.a) { $0.lockDelay = .seconds(60) }
            try await bench.take(held, by: bench.a)
            _ = try await bench.b.store.forceRelease(held.resource)
            let reply = try await bench.b.store.acquire(
                bench.request(held.resource, by: bench.b) { $0.contention = .fail }
            )
            try bench.equal(reply, to: .busy(blockers: []))
        },
    ]

    /// The contents of lists.
    static let surveys: [Case] = [
        Case("A status shows owner, token, times and waiters, and no secret", if: \.queues) { bench in
            let name = try bench.resource()
            let held = bench.request(name, by: bench.a)
            let token = try await bench.take(held, by: bench.a)
            let first = try await bench.enqueue(name, by: bench.b)
            let second = try await bench.enqueue(name, by: bench.a)
            // The remaining time of a lease may be known only to the holder's own store, so that store is asked.
            let status = try await bench.a.store.status(of: name)
            let holder = status.holders.first
            try bench.equal(status.holders.count, to: 1)
            try bench.equal(holder?.owner, to: held.owner)
            try bench.equal(holder?.owner?.label, to: held.owner.label)
            try bench.equal(holder?.owner?.process.host, to: held.owner.process.host)
            try bench.equal(holder?.owner?.process.pid, to: held.owner.process.pid)
            try bench.equal(holder?.mode, to: .exclusive)
            try bench.equal(holder?.fencingToken, to: token)
            try bench.check(
                holder?.remaining.map { $0 > .seconds(20) && $0 <= bench.longLease } == true,
                message: "the remaining lease: \(holder?.remaining as Any)"
            )
            try bench.equal(status.waiters.map(\.reference), to: [first.id.reference, second.id.reference])
            try bench.equal(status.waiters.map(\.owner), to: [first.owner, second.owner])
            let text = "\(status)"
            for request in [held, first, second] {
                try bench.check(!text.contains(request.id.secret), message: "no secret is shown")
            }
        },
        Case("An unused resource is free") { bench in
            let status = try await bench.a.store.status(of: try bench.resource())
            try bench.check(status.isFree, message: "free: \(status)")
        },
        Case("A survey lists only resources that are in use and match the pattern") { bench in
            for name in ["one/a", "one/b", "two/a", "two/a*b"] {
                _ = try await bench.hold(try bench.resource(name), by: bench.a)
            }
            let gone = try await bench.hold(try bench.resource("one/gone"), by: bench.a)
            _ = try await bench.a.store.release(gone.key)
            try bench.equal(try await bench.survey("*"), to: ["one/a", "one/b", "two/a", "two/a*b"])
            try bench.equal(try await bench.survey("one/*"), to: ["one/a", "one/b"])
            try bench.equal(try await bench.survey("*/a"), to: ["one/a", "two/a"])
            try bench.equal(try await bench.survey("?wo/a"), to: ["two/a"])
            try bench.equal(try await bench.survey("one/[ab]"), to: [])
            try bench.equal(try await bench.survey("none"), to: [])
        },
        Case("A survey of several pages lists each resource once") { bench in
            let count = Limits.maximumSurveyPage + 50
            var held: [LockRequest] = []
            for number in 0..<count {
                let request = bench.request(try bench.resource("n\(number)"), by: bench.a)
                try await bench.take(request, by: bench.a)
                held.append(request)
            }
            let found = try await bench.survey("n*")
            try bench.equal(found.count, to: count)
            try bench.equal(Set(found).count, to: count)
            for request in held { _ = try await bench.a.store.release(request.key) }
            try bench.equal(try await bench.survey("n*"), to: [])
        },
    ]

    /// Requests that are refused.
    static let limits: [Case] = [
        Case("Unsupported modes are refused without an effect") { bench in
            let known = bench.a.store.capabilities.modes
            let name = try bench.resource()
            for mode in [LockMode.shared, .update, .permit(of: 2)] where !known.contains(mode.kind) {
                try await bench.fails(.unsupported) {
                    _ = try await bench.a.store.acquire(bench.request(name, by: bench.a, mode: mode))
                }
            }
            try bench.check(try await bench.a.store.status(of: name).isFree, message: "nothing is held")
        },
        Case("Leases, lock delays and priorities out of range are refused without an effect") { bench in
            let name = try bench.resource()
            let abilities = bench.a.store.capabilities
            let bad = [
                bench.request(name, by: bench.a, lease: abilities.minimumLease / 2),
                bench.request(name, by: bench.a, lease: abilities.maximumLease * 2),
                bench.request(name, by: bench.a, lease: .zero),
                bench.request(name, by: bench.a) { $0.lockDelay = .seconds(-1) },
                bench.request(name, by: bench.a) { $0.lockDelay = Limits.maximumLockDelay * 2 },
                bench.request(name, by: bench.a) { $0.priority = 101 },
                bench.request(name, by: bench.a) { $0.priority = -101 },
            ]
            for request in bad {
                try await bench.fails(.invalidArgument) { _ = try await bench.a.store.acquire(request) }
            }
            try bench.check(try await bench.a.store.status(of: name).isFree, message: "nothing is held")
        },
        Case("Queues, lock delays, priorities and barging are refused where unsupported", if: lacksSomething) {
            bench in
            let name = try bench.resource()
            if !bench.a.store.capabilities.queues {
                try await bench.fails(.unsupported) {
                    _ = try await bench.a.store.acquire(bench.request(name, by: bench.a))
                }
            }
            if !bench.a.store.capabilities.delaysAfterLoss {
                try await bench.fails(.unsupported) {
                    let request = bench.request(name, by: bench.a) {
                        ($0.contention, $0.lockDelay) = (.fail, .seconds(1))
                    }
                    _ = try await bench.a.store.acquire(request)
                }
            }
            if !bench.a.store.capabilities.prioritizes {
                try await bench.fails(.unsupported) {
                    _ = try await bench.a.store.acquire(bench.request(name, by: bench.a) { $0.priority = 1 })
                }
            }
            if !bench.a.store.capabilities.barges {
                try await bench.fails(.unsupported) {
                    _ = try await bench.a.store.acquire(bench.request(name, by: bench.a) { $0.fairness = .barging })
                }
            }
            try bench.check(try await bench.a.store.status(of: name).isFree, message: "nothing is held")
        },
        Case("A call is not interrupted when its task is cancelled") { bench in
            let name = try bench.resource()
            let request = bench.request(name, by: bench.a)
            let reply = try await withThrowingTaskGroup(of: AcquireReply.self) { group in
                group.addTask {
                    withUnsafeCurrentTask { task in unsafe task?.cancel() }
                    return try await bench.a.store.acquire(request)
                }
                return try await group.next()
            }
            guard case .granted? = reply else { throw Violation(description: "expected a grant: \(reply as Any)") }
            try bench.equal(try await bench.a.store.release(request.key), to: .released)
        },
    ]
}

extension ContractBench {
    /// Returns the names that a survey lists, without the prefix and in order.
    func survey(_ pattern: String) async throws -> [String] {
        var names: [String] = []
        var cursor: SurveyPage.Cursor?
        repeat {
            let page = try await self.b.store.survey(ResourcePattern(self.subject.namePrefix + pattern), after: cursor)
            names += page.resources.map { String($0.resource.name.dropFirst(self.subject.namePrefix.count)) }
            cursor = page.next
        } while cursor != nil
        return names.sorted()
    }
}
