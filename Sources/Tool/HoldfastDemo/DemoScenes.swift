// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastSystem

/// The end of the demo, which tasks of its own process play: readers beside a writer, and a deadlock.
struct DemoScenes: Sendable {
    let locks: LockService
    /// The start of the names of the locks, which differs for each run.
    let prefix: String

    private static let readingTime: Duration = .milliseconds(200)
    private static let options = LockOptions(waitLimit: .seconds(10), lease: DemoWorker.lease)

    /// Plays both scenes, and returns what went wrong in them.
    func play(in view: inout DemoView) async throws -> [String] {
        try await self.playReadersAndWriter(in: &view) + self.playDeadlock(in: &view)
    }

    private func playReadersAndWriter(in view: inout DemoView) async throws -> [String] {
        let readers = try await [self.acquire("catalog", mode: .shared), self.acquire("catalog", mode: .shared)]
        try view.news("two readers share the lock 'catalog', and a writer asks for it", at: BootTime.now)
        async let writer = self.acquireAndRelease("catalog")
        var lastRelease = BootTime.now
        for (index, reader) in readers.enumerated() {
            try await Task.sleep(for: Self.readingTime / readers.count, clock: .continuous)
            lastRelease = BootTime.now
            try view.news("reader \(index + 1) leaves", at: lastRelease)
            await reader.release()
        }
        let grant = try await writer
        guard grant >= lastRelease else { return ["a writer held the lock beside a reader"] }
        try view.news("the writer holds 'catalog' alone", at: grant)
        return []
    }

    private func playDeadlock(in view: inout DemoView) async throws -> [String] {
        let savings = try await self.acquire("savings")
        let checking = try await self.acquire("checking")
        try view.news("transfer 1 holds 'savings' and asks for 'checking'", at: BootTime.now)
        try view.news("transfer 2 holds 'checking' and asks for 'savings'", at: BootTime.now)
        async let first = self.transfer(holding: savings, to: "checking")
        async let second = self.transfer(holding: checking, to: "savings")
        let successes = try await [first, second]
        guard let loser = successes.firstIndex(of: false), let winner = successes.firstIndex(of: true) else {
            return ["the deadlock did not end with the failure of exactly one transfer"]
        }
        try view.news(
            "DEADLOCK found: transfer \(loser + 1) gets an error, and transfer \(winner + 1) finishes",
            at: BootTime.now
        )
        return []
    }

    /// Takes a second lock and releases both; returns `false` if the request is chosen to end a deadlock.
    private func transfer(holding lease: Lease, to account: String) async throws -> Bool {
        var hasSucceeded = true
        do {
            _ = try await lease.within { try await self.acquireAndRelease(account) }
        } catch let error as LockError where error.code == .deadlock {
            hasSucceeded = false
        }
        await lease.release()
        return hasSucceeded
    }

    /// Returns the time of the grant.
    private func acquireAndRelease(_ name: String) async throws -> Int64 {
        let lease = try await self.acquire(name)
        let grant = BootTime.now
        await lease.release()
        return grant
    }

    /// Takes a lock; after an error of the demo, the shutdown of the service releases it.
    private func acquire(_ name: String, mode: LockMode = .exclusive) async throws -> Lease {
        try await self.locks.acquire("\(self.prefix)/\(name)", mode: mode, options: Self.options)
    }
}
