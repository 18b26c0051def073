// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import Foundation
import HoldfastContracts
import HoldfastCore
import HoldfastSQLiteLocks
import HoldfastTestSupport
import Testing

/// The embedded store on file systems that are read-only or full; mounted for the test, and only by root.
@Suite("File systems that reject writes", .fault, .serialized, .timeLimit(.minutes(5)))
struct FileSystemTests {
    private let directory: TestDirectory

    init() throws { self.directory = try TestDirectory() }

    private static func failure(of store: SQLiteLockStore) async -> LockError.Code? {
        do {
            _ = try await store.acquire(Make.request("a"))
            return nil
        } catch { return (error as? LockError)?.code }
    }

    @Test(.enabled(if: geteuid() == 0, "only root can mount"))
    func `a store on a read-only file system returns an error`() async throws {
        let mount = self.directory.path + "/frozen"
        try FileManager.default.createDirectory(atPath: mount, withIntermediateDirectories: true)
        try run("/bin/mount", "-t", "tmpfs", "-o", "size=8m,mode=700", "tmpfs", mount)
        defer { try? run("/bin/umount", "-l", mount) }
        do { _ = try await SQLiteLockStore(path: mount + "/locks.db").status(of: "a") }
        try run("/bin/mount", "-o", "bind", mount, mount)
        defer { try? run("/bin/umount", "-l", mount) }
        try run("/bin/mount", "-o", "remount,ro,bind", mount)
        #expect(await Self.failure(of: SQLiteLockStore(path: mount + "/locks.db")) == .storeRefused)
    }

    @Test(.enabled(if: geteuid() == 0, "only root can mount"))
    func `a store on a full disk returns an error, and works again when there is space`() async throws {
        let mount = self.directory.path + "/small"
        try FileManager.default.createDirectory(atPath: mount, withIntermediateDirectories: true)
        try run("/bin/mount", "-t", "tmpfs", "-o", "size=512k,mode=700", "tmpfs", mount)
        defer { try? run("/bin/umount", "-l", mount) }
        let store = SQLiteLockStore(path: mount + "/locks.db")
        #expect(await Self.failure(of: store) == nil)
        let filler = mount + "/filler"
        _ = FileManager.default.createFile(atPath: filler, contents: nil)
        let handle = try #require(FileHandle(forWritingAtPath: filler))
        while (try? handle.write(contentsOf: Data(repeating: 1, count: 4096))) != nil {}
        var refusals: [LockError.Code] = []
        for index in 0..<50 {
            do { _ = try await store.acquire(Make.request(Resource(escaping: "full/\(index)"))) } catch {
                refusals.append((error as? LockError)?.code ?? .lost)
            }
        }
        #expect(!refusals.isEmpty)
        #expect(refusals.allSatisfy { $0 == .storeRefused })
        // A process that another test starts at this moment may hold the file open for a while.
        try handle.truncate(atOffset: 0)
        try handle.close()
        try FileManager.default.removeItem(atPath: filler)
        #expect(try await store.acquire(Make.request("room")).token != nil)
    }

    @Test(.enabled(if: SQLiteDisk.isAvailable, "only root can mount"))
    func `schedules and elections outlast a disk that is full or read-only`() async throws {
        let disk = try await SQLiteDisk()
        try await StoreContract.check(
            SQLiteLockStore(path: disk.file),
            outlasts: [.init("a full disk", set: disk.setFull), .init("read-only files", set: disk.setReadOnly)]
        )
    }

    private func run(_ program: String, _ arguments: String...) throws {
        let process = Process()
        process.executableURL = URL(fileURLWithPath: program)
        process.arguments = arguments
        try process.run()
        process.waitUntilExit()
        try #require(process.terminationStatus == 0, "\(program) failed")
    }
}
