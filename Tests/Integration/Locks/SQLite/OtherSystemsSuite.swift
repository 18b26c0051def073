// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastContracts
import HoldfastCore
import HoldfastSQLiteClient
import HoldfastSQLiteLocks
import HoldfastSystem
import HoldfastTestSupport
import Testing

/// The store without `/proc`, as on macOS, and with an old SQLite.
@Suite(.timeLimit(.minutes(15)))
struct OtherSystemsSuite {
    private let sandbox: Sandbox

    init() throws { self.sandbox = try Sandbox() }

    /// The usual path, or one that is too long for the address of a socket.
    private func file(isLong: Bool) -> String {
        isLong ? "\(self.sandbox.directory)/\(String(repeating: "d", count: 150))/locks.db" : self.sandbox.file
    }

    private static func store(at path: String, _ change: (inout HostSystem) -> Void) -> SQLiteLockStore {
        var host = HostSystem.current
        change(&host)
        return SQLiteLockStore(path: path, busyLimit: .seconds(60), host: host)
    }

    /// On Linux, where `SQLiteStoreContractTests` runs them all, only the cases that need signals and do not wait for a lease.
    private static let cases = StoreContract.cases.filter { promise in
        !Boot.hasProc
            || ["hands the lock over", "revocation", "is reported to", "hundred"].contains(
                where: promise.description.contains
            )
    }

    @Test(arguments: Self.cases)
    func `without proc, a store at a long path keeps the contract`(promise: StoreContract.Case) async throws {
        let path = self.file(isLong: true)
        try await promise.check(
            StoreContract.Subject(namePrefix: "contract/", shortLease: promise.calmLease) {
                Self.store(at: path) { $0.usesProc = false }
            }
        )
        withExtendedLifetime(self.sandbox) {}
    }

    /// Neither store runs, so only a datagram can bring the signal.
    @Test(arguments: [false, true], [(false, false), (false, Boot.hasProc), (Boot.hasProc, false)])
    func `a release wakes the waiter of another store`(isLong: Bool, usesProc: (holder: Bool, waiter: Bool))
        async throws
    {
        let first = Self.store(at: self.file(isLong: isLong)) { $0.usesProc = usesProc.holder }
        let second = Self.store(at: self.file(isLong: isLong)) { $0.usesProc = usesProc.waiter }
        let signals = Signals(of: second)
        let (held, waiter) = (request("a"), request("a"))
        let token = try #require(try await first.acquire(held).token)
        #expect(try await second.acquire(waiter).token == nil)
        #expect(try await first.release(held.key) == .released)
        #expect(await signals.first(within: .seconds(120)) { $0 == .granted(waiter.id) } != nil)
        #expect(try #require(try await second.acquire(waiter).token) > token)
        #expect(try await first.revoke("a").reached == 1)
    }

    @Test func `the boot ID of another system is stored, and a missing one is refused`() async throws {
        let id = "5C0E7F0A-52F1-4C0B-9E55-0123456789AB"
        let store = Self.store(at: self.sandbox.file) { ($0.usesProc, $0.bootID) = (false, { id }) }
        #expect(try await store.acquire(request("a")).token != nil)
        #expect(try self.sandbox.sql("SELECT 1 FROM meta WHERE boot = '\(id)'").count == 1)
        let blind = Self.store(at: self.sandbox.file) { $0.bootID = { nil } }
        let failure = await #expect(throws: LockError.self) { try await blind.acquire(request("b")) }
        #expect(failure?.code == .storeRefused)
        #expect(failure?.message.contains(Boot.idSource) == true)
    }

    @Test func `an old SQLite is named by commands and by the diagnosis`() async throws {
        let old = Self.store(at: self.sandbox.file) { $0.sqlite = SQLiteVersion(number: 3_036_999) }
        let failure = await #expect(throws: LockError.self) { try await old.acquire(request("a")) }
        #expect(failure?.code == .storeRefused)
        #expect(failure?.message.contains("SQLite 3.36.999, but Holdfast needs 3.37.0") == true)
        #expect(await old.diagnose().contains { $0.severity == .problem && $0.advice == failure?.message })
        #expect(!FileManager.default.fileExists(atPath: self.sandbox.file))
        let first = Self.store(at: self.sandbox.file) { $0.sqlite = SQLiteVersion(number: 3_037_000) }
        #expect(try await first.acquire(request("a")).token != nil)
    }
}
