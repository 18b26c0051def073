// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

extension StoreContract {
    /// Acquires and repeated requests.
    static let grants: [Case] = [
        Case("A free resource is granted at once") { bench in
            let name = try bench.resource()
            try await bench.take(bench.request(name, by: bench.a) { $0.contention = .fail }, by: bench.a)
            let status = try await bench.b.store.status(of: name)
            try bench.equal(status.holders.count, to: 1)
        },
        Case("A request that does not wait for a held resource gets the holder as its blocker") { bench in
            let name = try bench.resource()
            let held = try await bench.hold(name, by: bench.a)
            let reply = try await bench.b.store.acquire(bench.request(name, by: bench.b) { $0.contention = .fail })
            guard case .busy(let blockers) = reply else { throw Violation(description: "expected busy: \(reply)") }
            try bench.equal(blockers.map(\.reference), to: [held.id.reference])
            try bench.equal(blockers.first?.owner, to: held.owner)
            let status = try await bench.a.store.status(of: name)
            try bench.equal(status.waiters.count, to: 0)
        },
        Case("An acquire that is sent twice is one hold, and one release frees it") { bench in
            let name = try bench.resource()
            let request = bench.request(name, by: bench.a)
            let token = try await bench.take(request, by: bench.a)
            try bench.equal(try await bench.take(request, by: bench.a), to: token)
            if keepsLeases(bench.b.store.capabilities) {
                try bench.equal(try await bench.b.store.acquire(request), to: .granted(token))
            }
            try bench.equal(try await bench.a.store.status(of: name).holders.count, to: 1)
            try bench.equal(try await bench.a.store.release(request.key), to: .released)
            try await bench.take(bench.request(name, by: bench.b) { $0.contention = .fail }, by: bench.b)
        },
        Case("An acquire that is sent again renews the lease") { bench in
            let name = try bench.resource()
            let short = bench.subject.shortLease
            let request = bench.request(name, by: bench.a, lease: short)
            try await bench.take(request, by: bench.a)
            for _ in 0..<4 {
                try await bench.subject.pass(short / 2)
                try await bench.take(request, by: bench.a)
            }
            try bench.equal(try await bench.a.store.release(request.key), to: .released)
        },
        Case("A late copy of an acquire that was released is not granted") { bench in
            let request = try await bench.hold(try bench.resource(), by: bench.a)
            try bench.equal(try await bench.a.store.release(request.key), to: .released)
            try bench.equal(try await bench.a.store.acquire(request), to: .finished)
            try bench.check(try await bench.a.store.status(of: request.resource).isFree, message: "the name is free")
        },
        Case("Tokens increase over releases, expiries, hand-overs and forced releases") { bench in
            let name = try bench.resource()
            let short = bench.subject.shortLease
            var tokens: [FencingToken] = []
            let first = bench.request(name, by: bench.a)
            tokens.append(try await bench.take(first, by: bench.a))
            let second = try await bench.enqueue(name, by: bench.b)
            _ = try await bench.a.store.release(first.key)
            tokens.append(try await bench.take(second, by: bench.b))
            _ = try await bench.a.store.forceRelease(name)
            tokens.append(try await bench.take(bench.request(name, by: bench.a, lease: short), by: bench.a))
            try await bench.passShortLease()
            let last = bench.request(name, by: bench.b)
            tokens.append(try await bench.take(last, by: bench.b))
            _ = try await bench.b.store.release(last.key)
            tokens.append(try await bench.take(bench.request(name, by: bench.a), by: bench.a))
            try bench.check(zip(tokens, tokens.dropFirst()).allSatisfy { $0 < $1 }, message: "tokens grow: \(tokens)")
            try bench.check(tokens.allSatisfy { $0 > .zero && $0.rawValue < 1 << 53 }, message: "tokens fit: \(tokens)")
        },
        Case("Names with special characters are supported") { bench in
            let odd = [
                "it's \"quoted\"", "]]--", "a;b,c|d", "%00%s%n", "*?[x]", "\\back\\slash", "naïve/日本語/👩‍👩‍👧", " ", ":",
                "x y",
                "e\u{301}", "\u{e9}",
            ]
            for text in odd {
                let name = try bench.resource(text)
                let held = try await bench.hold(name, by: bench.a)
                let waiter = try await bench.enqueue(name, by: bench.b)
                try bench.equal(try await bench.b.store.status(of: name).resource, to: name)
                try bench.equal(try await bench.a.store.release(held.key), to: .released)
                try await bench.take(waiter, by: bench.b)
                try bench.equal(try await bench.b.store.release(waiter.key), to: .released)
            }
        },
        Case("Names of the maximum length are supported") { bench in
            let length = Resource.maximumLength - bench.subject.namePrefix.utf8.count
            let held = try await bench.hold(try bench.resource(String(repeating: "n", count: length)), by: bench.a)
            try bench.equal(try await bench.a.store.status(of: held.resource).holders.count, to: 1)
            try bench.equal(try await bench.a.store.release(held.key), to: .released)
        },
        Case("Names that differ only in Unicode composition are different") { bench in
            _ = try await bench.hold(try bench.resource("\u{e9}"), by: bench.a)
            _ = try await bench.hold(try bench.resource("e\u{301}"), by: bench.b)
        },
        Case("A hundred clients hold the lock one at a time, and all are granted") { bench in
            let name = try bench.resource()
            let counter = HolderCounter()
            try await withThrowingTaskGroup(of: Void.self) { group in
                for number in 0..<100 {
                    let client = number.isMultiple(of: 2) ? bench.a : bench.b
                    group.addTask {
                        let request = bench.request(name, by: client)
                        var reply = try await client.store.acquire(request)
                        while case .waiting = reply {
                            try await bench.granted(request, to: client)
                            reply = try await client.store.acquire(request)
                        }
                        try bench.check(counter.enter() == 1, message: "one holder at a time")
                        await Task.yield()
                        counter.leave()
                        try bench.equal(try await client.store.release(request.key), to: .released)
                    }
                }
                try await group.waitForAll()
            }
            try bench.equal(counter.total, to: 100)
        },
    ]
}
