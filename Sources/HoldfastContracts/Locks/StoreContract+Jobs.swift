// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The records of schedules, for the stores that keep them.
extension StoreContract {
    static let jobs: [Case] = [
        Case("Only the holder of a lock writes the record of its schedule, which outlasts the lock") { bench in
            guard let (a, b) = await bench.jobStores() else { return }
            let name = try bench.resource("nightly/é %?*")
            let first = StoredJob("first\t'\\é", after: nil, token: .zero)
            let second = StoredJob("second", after: first, token: .zero)
            try bench.equal(try await b.job(named: name), to: nil)
            let (holder, other) = (try await bench.hold(name, by: bench.a), bench.request(name, by: bench.b))
            try bench.equal(try await b.write(second, under: other.key, keptFor: .seconds(600)), to: false)
            try bench.equal(try await a.write(first, under: holder.key, keptFor: .seconds(600)), to: true)
            _ = try await a.release(holder.key)
            try bench.equal(try await a.write(second, under: holder.key, keptFor: .seconds(600)), to: false)
            try bench.equal(try await b.job(named: name), to: first)
            try bench.equal(try await b.jobs()[name], to: first)
            try bench.check(try await b.status(of: name).isFree, message: "the record holds the lock")
        },
        Case("A holder whose lock was taken away does not write the record of a schedule") { bench in
            guard let (a, b) = await bench.jobStores() else { return }
            let name = try bench.resource()
            let holder = try await bench.hold(name, by: bench.a)
            _ = try await b.forceRelease(name)
            let job = StoredJob("late", after: nil, token: .zero)
            try bench.equal(try await a.write(job, under: holder.key, keptFor: .seconds(600)), to: false)
            try bench.equal(try await b.job(named: name), to: nil)
        },
        Case("A late copy of a write does not undo a later record of a schedule") { bench in
            guard let (a, b) = await bench.jobStores() else { return }
            let holder = try await bench.hold(try bench.resource(), by: bench.a)
            let begun = StoredJob("begun", after: nil, token: .zero)
            let ended = StoredJob("ended", after: begun, token: .zero)
            for job in [begun, ended, begun] {
                try bench.equal(try await a.write(job, under: holder.key, keptFor: .seconds(600)), to: true)
            }
            try bench.equal(try await b.job(named: holder.resource), to: ended)
        },
        Case("The record of a schedule expires") { bench in
            guard let (a, b) = await bench.jobStores() else { return }
            let holder = try await bench.hold(try bench.resource(), by: bench.a)
            let job = StoredJob("short", after: nil, token: .zero)
            try bench.equal(try await a.write(job, under: holder.key, keptFor: bench.subject.shortLease), to: true)
            try await bench.passShortLease()
            try bench.equal(try await b.jobs()[holder.resource], to: nil)
        },
    ]
}

extension ContractBench {
    /// The stores of both clients; `nil` unless they keep records of schedules.
    fileprivate func jobStores() async -> (any JobStore, any JobStore)? {
        do {
            let (a, b) = (try self.a.store.keepingJobs(), try self.b.store.keepingJobs())
            // A store that wraps another one knows it only now.
            do { _ = try await a.job(named: self.resource()) } catch  where (error as? LockError)?.code != .unsupported
            {}
            return (a, b)
        } catch {
            return nil
        }
    }
}
