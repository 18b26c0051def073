// SPDX-License-Identifier: Apache-2.0

import Foundation
import GRDB
import Holdfast
import HoldfastCore
import HoldfastSQLiteLocks
import HoldfastSystem
import HoldfastTestSupport
import Testing

@Suite(.timeLimit(.minutes(15)))
struct FileSuite {
    let sandbox: Sandbox

    init() throws { self.sandbox = try Sandbox() }

    private func failure(of store: SQLiteLockStore) async -> LockError? {
        do {
            _ = try await store.acquire(request("a"))
            return nil
        } catch { return error as? LockError }
    }

    private func mode(_ path: String) -> mode_t {
        var info = stat()
        return lstat(path, &info) == 0 ? info.st_mode & 0o777 : 0
    }

    @Test func `missing directories and the file are made for this user only`() async throws {
        let directory = self.sandbox.directory + "/state/holdfast"
        let store = SQLiteLockStore(path: directory + "/locks.db")
        let signals = Signals(of: store)
        #expect(try await store.acquire(request("a")).token != nil)
        #expect(self.mode(directory) == 0o700)
        #expect(self.mode(directory + "/locks.db") == 0o600)
        #expect(self.mode(directory + "/locks.db-wal") == 0o600)
        #expect(self.mode(directory + "/locks.db-signals") == 0o700)
        withExtendedLifetime(signals) {}
    }

    @Test func `the default path follows the XDG specification`() {
        #expect(LockFilePath.defaultFile(["XDG_STATE_HOME": "/x", "HOME": "/h"]) == "/x/holdfast/locks.db")
        #expect(LockFilePath.defaultFile(["HOME": "/h"]) == "/h/.local/state/holdfast/locks.db")
        #expect(LockFilePath.defaultFile(["XDG_STATE_HOME": "x", "HOME": "/h"]) == "/h/.local/state/holdfast/locks.db")
        #expect(LockFilePath.defaultFile([:]) == nil)
    }

    /// The two places of the default file below this test's directory, and a store in each.
    private func places() throws -> (both: StateDirectories, named: String, usual: String) {
        let (state, home) = (self.sandbox.directory + "/state", self.sandbox.directory + "/home")
        let both = try #require(StateDirectories(["XDG_STATE_HOME": state, "HOME": home]))
        return (both, state + "/holdfast/locks.db", home + "/.local/state/holdfast/locks.db")
    }

    @Test func `a session with XDG_STATE_HOME and one without use one file`() async throws {
        let (both, named, usual) = try self.places()
        #expect(StateDirectories(["HOME": "/h"]) == nil)
        #expect(try both.united() + "/locks.db" == named)
        #expect(try await SQLiteLockStore(path: named).acquire(request("a")).token != nil)
        #expect(try await SQLiteLockStore(path: usual).acquire(request("a", contention: .fail)).isBusy)
    }

    @Test(arguments: [true, false])
    func `a file that a released version made in either place is the one, also while it is used`(isNamed: Bool)
        async throws
    {
        let (both, named, usual) = try self.places()
        let old = SQLiteLockStore(path: isNamed ? named : usual)
        let held = request("a")
        #expect(try await old.acquire(held).token != nil)
        _ = try both.united()
        for path in [named, usual] {
            #expect(try await SQLiteLockStore(path: path).acquire(request("a", contention: .fail)).isBusy)
        }
        #expect(try await old.release(held.key) == .released)
    }

    @Test func `two files become one when nobody uses one of them, and tokens go on rising`() async throws {
        let (both, named, usual) = try self.places()
        var token: FencingToken?
        do {
            let gone = SQLiteLockStore(path: named)
            let held = request("a")
            token = try await gone.acquire(held).token
            _ = try await gone.release(held.key)
        }
        let used = SQLiteLockStore(path: usual)
        #expect(try await used.acquire(request("b")).token != nil)
        // The first store may still be closing its file.
        try await eventually { (try? both.united()) != nil }
        #expect(try await SQLiteLockStore(path: named).acquire(request("b", contention: .fail)).isBusy)
        let next = try await SQLiteLockStore(path: named).acquire(request("a")).token
        #expect(try #require(next) > #require(token))
    }

    @Test func `two files that are both in use are no store`() async throws {
        let (both, named, usual) = try self.places()
        let stores = [SQLiteLockStore(path: named), SQLiteLockStore(path: usual)]
        for store in stores { #expect(try await store.acquire(request("a")).token != nil) }
        let error = #expect(throws: LockError.self) { try both.united() }
        #expect(error?.code == .storeUnavailable)
        withExtendedLifetime(stores) {}
    }

    @Test func `a state directory that was removed leaves no dead link behind`() async throws {
        let (both, named, usual) = try self.places()
        let old = SQLiteLockStore(path: named)
        #expect(try await old.acquire(request("a")).token != nil)
        _ = try both.united()
        try FileManager.default.removeItem(atPath: self.sandbox.directory + "/state")
        #expect(try both.united() + "/locks.db" == named)
        #expect(try await SQLiteLockStore(path: usual).acquire(request("a")).token != nil)
    }

    @Test(arguments: ["/dev/null/locks.db", "/proc/none/locks.db", "/\(String(repeating: "x", count: 300))/locks.db"])
    func `a path that cannot be used is refused, not unavailable`(path: String) async throws {
        #expect(await self.failure(of: SQLiteLockStore(path: path))?.code == .storeRefused)
    }

    @Test func `the reason why there is no lock is told each time`() async throws {
        for _ in 0..<50 {
            let error = await #expect(throws: LockError.self) {
                try await withLockService(store: SQLiteLockStore(path: "/dev/null/locks.db")) { locks in
                    try await locks.withLock("a") { _ in }
                }
            }
            #expect(error?.code == .storeRefused)
        }
    }

    @Test func `a second name of the file is refused, since it would have locks of its own`() async throws {
        #expect(await self.failure(of: self.sandbox.store()) == nil)
        #expect(link(self.sandbox.file, self.sandbox.directory + "/other.db") == 0)
        let other = SQLiteLockStore(path: self.sandbox.directory + "/other.db")
        #expect(await self.failure(of: other)?.message.contains("hard link") == true)
    }

    @Test func `the group that the owner lets in is let into all files`() async throws {
        let signals = Signals(of: self.sandbox.store())
        #expect(await self.failure(of: self.sandbox.store()) == nil)
        #expect(chmod(self.sandbox.file, 0o660) == 0)
        let store = self.sandbox.store()
        let listening = Signals(of: store)
        #expect(await self.failure(of: store) == nil)
        #expect(self.mode(self.sandbox.file + "-boot") == 0o660)
        try await eventually { self.mode(self.sandbox.file + "-signals") == 0o770 }
        withExtendedLifetime((signals, listening)) {}
    }

    @Test func `a symbolic link at the path is refused`() async throws {
        let victim = self.sandbox.directory + "/victim"
        try Data("precious".utf8).write(to: URL(fileURLWithPath: victim))
        try FileManager.default.createSymbolicLink(atPath: self.sandbox.file, withDestinationPath: victim)
        #expect(await self.failure(of: self.sandbox.store())?.code == .storeRefused)
        #expect(try String(contentsOfFile: victim, encoding: .utf8) == "precious")
    }

    @Test func `a planted log is refused`() async throws {
        try FileManager.default.createSymbolicLink(
            atPath: self.sandbox.file + "-wal",
            withDestinationPath: self.sandbox.directory + "/victim"
        )
        #expect(await self.failure(of: self.sandbox.store())?.code == .storeRefused)
    }

    @Test func `a directory that everybody may write to is refused`() async throws {
        chmod(self.sandbox.directory, 0o777)
        #expect(await self.failure(of: self.sandbox.store())?.code == .storeRefused)
    }

    @Test(.enabled(if: geteuid() == 0, "only root can give a directory away"))
    func `a directory of another user is refused`() async throws {
        chown(self.sandbox.directory, 12345, 12345)
        #expect(await self.failure(of: self.sandbox.store())?.code == .storeRefused)
    }

    @Test func `a file that is no database is corrupt and stays as it is`() async throws {
        let garbage = Data(repeating: 0x47, count: 8192)
        try garbage.write(to: URL(fileURLWithPath: self.sandbox.file))
        let failure = await self.failure(of: self.sandbox.store())
        #expect(failure?.code == .storeCorrupted)
        #expect(failure?.message.contains(self.sandbox.file) == true)
        #expect(try Data(contentsOf: URL(fileURLWithPath: self.sandbox.file)) == garbage)
    }

    @Test func `a database that breaks while it is used is corrupt, and a restored one works again`() async throws {
        let store = self.sandbox.store()
        for index in 0..<200 { _ = try await store.acquire(request(Resource(escaping: "\(index)"))) }
        try self.sandbox.sql("PRAGMA wal_checkpoint(TRUNCATE)")
        let file = try #require(FileHandle(forUpdatingAtPath: self.sandbox.file))
        try file.seek(toOffset: 0)
        try file.write(contentsOf: Data(repeating: 0xFF, count: 65536))
        try file.close()
        let fresh = self.sandbox.store()
        #expect(await self.failure(of: fresh)?.code == .storeCorrupted)
        for suffix in ["", "-wal", "-shm"] { try? FileManager.default.removeItem(atPath: self.sandbox.file + suffix) }
        #expect(try await fresh.acquire(request("a")).token != nil)
    }

    @Test func `a database of another program is refused`() async throws {
        try self.sandbox.sql("CREATE TABLE users (name TEXT)")
        #expect(await self.failure(of: self.sandbox.store())?.code == .storeCorrupted)
        try self.sandbox.sql("PRAGMA user_version = 1")
        #expect(await self.failure(of: self.sandbox.store())?.code == .storeCorrupted)
        #expect(try self.sandbox.sql("SELECT name FROM sqlite_master").count == 1)
    }

    @Test func `a newer schema asks for an upgrade`() async throws {
        #expect(await self.failure(of: self.sandbox.store()) == nil)
        try self.sandbox.sql("PRAGMA user_version = 99")
        let failure = await self.failure(of: self.sandbox.store())
        #expect(failure?.code == .storeCorrupted)
        #expect(failure?.message.contains("upgrade") == true)
    }

    @Test func `a file of an older program is taken over once nothing is held in it`() async throws {
        // Nobody has the file open any more.
        let token = try await self.tokenOfStoreThatIsGone(lease: .seconds(600))
        try self.sandbox.sql("PRAGMA user_version = 1")
        let failure = await self.failure(of: self.sandbox.store())
        #expect(failure?.code == .storeRefused)
        #expect(failure?.message.contains("older holdfast") == true)
        try self.sandbox.sql("UPDATE grants SET expires = 1")
        let next = try #require(try await self.sandbox.store().acquire(request("a")).token)
        #expect(next > token)
    }

    @Test func `a file that stays locked is unavailable within the limit`() async throws {
        let store = SQLiteLockStore(path: self.sandbox.file, busyLimit: .milliseconds(200))
        #expect(await self.failure(of: store) == nil)
        var configuration = Configuration()
        configuration.allowsUnsafeTransactions = true
        let blocker = try DatabaseQueue(path: self.sandbox.file, configuration: configuration)
        try await blocker.writeWithoutTransaction { try $0.execute(sql: "BEGIN IMMEDIATE") }
        #expect(await self.failure(of: store)?.code == .storeUnavailable)
        try await blocker.writeWithoutTransaction { try $0.execute(sql: "COMMIT") }
        #expect(try await store.acquire(request("b")).token != nil)
    }

    @Test func `requests that wait for the file leave the threads of their callers free`() async throws {
        let store = self.sandbox.store()
        #expect(await self.failure(of: store) == nil)
        var configuration = Configuration()
        configuration.allowsUnsafeTransactions = true
        let blocker = try DatabaseQueue(path: self.sandbox.file, configuration: configuration)
        try await blocker.writeWithoutTransaction { try $0.execute(sql: "BEGIN IMMEDIATE") }
        let count = 2 * ProcessInfo.processInfo.activeProcessorCount
        let tokens = try await withThrowingTaskGroup(of: FencingToken?.self) { group in
            for number in 0..<count {
                group.addTask { try await store.acquire(request(Resource("waits \(number)"))).token }
            }
            // Ends the transaction only when a thread is free for it; otherwise all requests fail.
            group.addTask {
                for _ in 0..<count { await Task.yield() }
                try await blocker.writeWithoutTransaction { try $0.execute(sql: "COMMIT") }
                return nil
            }
            return try await group.reduce(into: []) { $0 += $1.map { [$0] } ?? [] }
        }
        #expect(Set(tokens).count == count)
    }

    @Test func `a reboot voids every grant, and tokens go on rising`() async throws {
        let token = try await self.tokenOfStoreThatIsGone(lease: .seconds(3600))
        try self.sandbox.sql("UPDATE meta SET boot = 'another boot', token = \(token.rawValue + 1_000_000_000_000)")
        let after = self.sandbox.store()
        #expect(try await after.status(of: "a").isFree)
        let next = try #require(try await after.acquire(request("a")).token)
        #expect(next.rawValue > token.rawValue + 1_000_000_000_000)
    }

    @Test func `a power failure cannot undo more tokens than a reboot skips`() async throws {
        let store = self.sandbox.store()
        let token = try #require(try await store.acquire(request("a")).token)
        // The disk has the file without its log, from a boot whose clock was an hour ahead of the next one.
        let disk = try Sandbox()
        try FileManager.default.copyItem(atPath: self.sandbox.file, toPath: disk.file)
        try disk.sql("UPDATE meta SET boot = 'another boot', token = token + 3600000000")
        let next = try #require(try await disk.store().acquire(request("a")).token)
        #expect(next.rawValue > token.rawValue + 3_600_000_000)
        withExtendedLifetime(store) {}
    }

    /// A cache that has to write without its lock takes the last token plus the time since then as the version.
    @Test func `a token has caught up with the clock`() async throws {
        let store = self.sandbox.store()
        let first = try #require(try await store.acquire(request("a")).token)
        // As if the file had been open for an hour.
        try self.sandbox.sql("UPDATE meta SET token = token - 3600000000")
        #expect(try #require(try await store.acquire(request("b")).token).rawValue > first.rawValue - 1000)
    }

    private func tokenOfStoreThatIsGone(lease: Duration) async throws -> FencingToken {
        let store = self.sandbox.store()
        let token = try #require(try await store.acquire(request("a", lease: lease)).token)
        _ = try await store.acquire(request("a"))
        return token
    }

    @Test func `another boot id voids nothing while the file is in use`() async throws {
        let store = SQLiteLockStore(path: self.sandbox.file, busyLimit: .milliseconds(200))
        let held = request("a", lease: .seconds(3600))
        #expect(try await store.acquire(held).token != nil)
        try self.sandbox.sql("UPDATE meta SET boot = 'another boot'")
        let failure = await self.failure(of: SQLiteLockStore(path: self.sandbox.file, busyLimit: .milliseconds(200)))
        #expect(failure?.code == .storeRefused)
        #expect(failure?.message.contains("boot id") == true)
        #expect(
            try await store.renew([Renewal(key: held.key, lease: .seconds(1))]) == [.renewed(revokeRequested: false)]
        )
    }

    #if os(Linux)
    @Test func `a second store object does not drop the locks of the first on the file`() async throws {
        let first = self.sandbox.store()
        #expect(await self.failure(of: first) == nil)
        let second = self.sandbox.store()
        #expect(await self.failure(of: second) == nil)
        var info = stat()
        #expect(stat(self.sandbox.file, &info) == 0)
        let locks = try #require(SmallFile.text("/proc/locks", limit: 1 << 20))
        let own = locks.split(separator: "\n").filter { $0.contains("POSIX") && $0.contains(" \(getpid()) ") }
        #expect(own.contains { $0.contains(":\(info.st_ino) ") })
        withExtendedLifetime((first, second)) {}
    }
    #endif

    @Test func `a file that others may write to is refused`() async throws {
        #expect(await self.failure(of: self.sandbox.store()) == nil)
        #expect(chmod(self.sandbox.file, 0o666) == 0)
        #expect(await self.failure(of: self.sandbox.store())?.code == .storeRefused)
    }

    @Test func `a database of another program is not changed before it is refused`() async throws {
        try self.sandbox.sql("CREATE TABLE users (name TEXT)")
        let before = try Data(contentsOf: URL(fileURLWithPath: self.sandbox.file))
        #expect(await self.failure(of: self.sandbox.store())?.code == .storeCorrupted)
        #expect(try Data(contentsOf: URL(fileURLWithPath: self.sandbox.file)) == before)
    }

    @Test func `what dead holders left is swept out of the file though nobody asks for it`() async throws {
        let store = self.sandbox.store()
        for index in 0..<20 {
            _ = try await store.acquire(request(Resource(escaping: "\(index)"), lease: .milliseconds(100)))
        }
        try await Task.sleep(for: .milliseconds(150))
        _ = try await self.sandbox.store().acquire(request("other"))
        #expect(try self.sandbox.sql("SELECT resource FROM grants").count == 1)
    }

    @Test func `tokens rise even when the file was deleted under the store`() async throws {
        let store = self.sandbox.store()
        let held = request("a")
        let token = try #require(try await store.acquire(held).token)
        for suffix in ["", "-wal", "-shm"] { try FileManager.default.removeItem(atPath: self.sandbox.file + suffix) }
        #expect(try await store.renew([Renewal(key: held.key, lease: .seconds(1))]) == [.lost(.expired)])
        #expect(try #require(try await self.sandbox.store().acquire(request("a")).token) > token)
        #expect(try await store.acquire(request("a", contention: .fail)).isBusy)
    }

    @Test func `many store objects may make the file at once`() async throws {
        for round in 0..<10 {
            let path = self.sandbox.directory + "/\(round)/locks.db"
            let tokens = try await withThrowingTaskGroup(of: FencingToken?.self) { group in
                for index in 0..<8 {
                    group.addTask {
                        try await SQLiteLockStore(path: path).acquire(request(Resource(escaping: "\(index)"))).token
                    }
                }
                return try await group.reduce(into: Set()) { $0.insert($1) }
            }
            #expect(tokens.count == 8)
            #expect(!tokens.contains(nil))
        }
    }

    @Test func `diagnosis names what is good and what is not`() async throws {
        let findings = await self.sandbox.store().diagnose()
        #expect(findings.contains { $0.name == "integrity" && $0.value == "ok" })
        #expect(findings.contains { $0.name == "lock and release" && $0.severity != .problem })
        #expect(findings.allSatisfy { $0.severity != .problem })
        chmod(self.sandbox.file, 0o644)
        let open = await self.sandbox.store().diagnose()
        #expect(open.contains { $0.severity == .warning && $0.advice?.contains("chmod 600") == true })
        try Data(repeating: 1, count: 4096).write(to: URL(fileURLWithPath: self.sandbox.directory + "/bad.db"))
        let bad = await SQLiteLockStore(path: self.sandbox.directory + "/bad.db").diagnose()
        #expect(bad.last?.severity == .problem)
    }
}
