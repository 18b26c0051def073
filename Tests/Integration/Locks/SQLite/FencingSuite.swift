// SPDX-License-Identifier: Apache-2.0

import Foundation
import GRDB
import Holdfast
import HoldfastCore
import HoldfastGRDB
import HoldfastSQLiteLocks
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite(.timeLimit(.minutes(15)))
struct FencingSuite {
    let sandbox: Sandbox

    init() throws { self.sandbox = try Sandbox() }

    private var path: String { self.sandbox.directory + "/value" }

    private func stores() throws -> [any FencedStore<Data>] {
        [
            InMemoryFencedStore<Data>(),
            FencedFile(path: self.path),
            FencedTable(try DatabaseQueue(path: self.sandbox.directory + "/user.db"), key: "k", table: "odd \"name\""),
        ]
    }

    @Test func `every fenced store accepts equal and higher tokens and refuses lower ones`() async throws {
        for store in try self.stores() {
            #expect(try await store.read() == nil)
            try await store.write(Data("one".utf8), fencedBy: FencingToken(rawValue: 7))
            try await store.write(Data("two".utf8), fencedBy: FencingToken(rawValue: 7))
            try await store.write(Data("three\n\0".utf8), fencedBy: FencingToken(rawValue: 9))
            let refusal = await #expect(throws: LockError.self) {
                try await store.write(Data("late".utf8), fencedBy: FencingToken(rawValue: 8))
            }
            #expect(refusal?.code == .fenced)
            #expect(try await store.read() == Fenced(value: Data("three\n\0".utf8), token: FencingToken(rawValue: 9)))
        }
    }

    private func expectFenced(sourceLocation: SourceLocation = #_sourceLocation, _ call: () async throws -> Void) async
    {
        let refusal = await #expect(throws: LockError.self, sourceLocation: sourceLocation) { try await call() }
        #expect(refusal?.code == .fenced, sourceLocation: sourceLocation)
    }

    @Test(arguments: [nil, Data(), Data("one".utf8)])
    func `every fenced store refuses lower tokens after a fenced read`(value: Data?) async throws {
        let (first, older, newer) = (FencingToken(rawValue: 1), FencingToken(rawValue: 7), FencingToken(rawValue: 9))
        for store in try self.stores() {
            if let value { try await store.write(value, fencedBy: first) }
            for token in [older, newer, newer] { #expect(try await store.read(fencedBy: token) == value) }
            await self.expectFenced { try await store.write(Data("late".utf8), fencedBy: older) }
            await self.expectFenced { _ = try await store.read(fencedBy: older) }
            #expect(try await store.read() == value.map { Fenced(value: $0, token: newer) })
            try await store.write(Data("two".utf8), fencedBy: newer)
            #expect(try await store.read(fencedBy: newer) == Data("two".utf8))
        }
    }

    @Test func `no fenced store loses an update of holders that overlap`() async throws {
        for store in try self.stores() {
            let accepted = await withTaskGroup(of: Bool.self) { group in
                for token in (UInt64(1)...40).map(FencingToken.init(rawValue:)) {
                    group.addTask {
                        do {
                            let value = try await store.read(fencedBy: token) ?? Data()
                            try await store.write(value + [0], fencedBy: token)
                            return true
                        } catch {
                            return false
                        }
                    }
                }
                return await group.reduce(0) { $0 + ($1 ? 1 : 0) }
            }
            #expect(try await store.read()?.value.count == accepted)
        }
    }

    /// Writes `other` with a token as Docs/Internals/Formats.md describes it, and prints whether that was accepted.
    private static let otherWriter = """
        import fcntl, os, sqlite3, sys
        path, token = sys.argv[1], int(sys.argv[2])
        if path.endswith(".db"):
            with sqlite3.connect(path, timeout=60) as db:
                accepted = db.execute(
                    "INSERT INTO fenced VALUES ('k', :value, :token) "
                    "ON CONFLICT (key) DO UPDATE SET value = :value, token = :token WHERE :token >= token",
                    {"value": b"other", "token": token}).rowcount == 1
        else:
            lock = open(path + ".lock", "a")
            fcntl.flock(lock, fcntl.LOCK_EX)
            header, value = open(path, "rb").read().split(b"\\n", 1)
            _, version, highest, length = header.split()
            assert version == b"1" and int(length) == len(value)
            accepted = token >= int(highest)
            if accepted:
                with open(path + ".new", "wb") as new: new.write(b"holdfast-fenced 1 %d 5\\nother" % token)
                os.rename(path + ".new", path)
        print(accepted)
        """

    @Test(arguments: [false, true], [nil, Data("one".utf8)])
    func `a fenced read holds against another process`(isTable: Bool, value: Data?) async throws {
        let path = self.path + (isTable ? ".db" : "")
        let store: any FencedStore<Data> =
            isTable ? FencedTable(try DatabaseQueue(path: path), key: "k") : FencedFile(path: path)
        func writeInOtherProcess(token: Int) async throws -> String {
            let (python, log) = (try #require(ChildProcess.find("python3")), "\(path).\(token).log")
            let process = try ChildProcess(python, arguments: ["-c", Self.otherWriter, path, "\(token)"], log: log)
            try await eventually { process.hasExited }
            return try String(contentsOfFile: log, encoding: .utf8)
        }
        let token = FencingToken(rawValue: 9)
        if let value { try await store.write(value, fencedBy: FencingToken(rawValue: 1)) }
        #expect(try await store.read(fencedBy: token) == value)
        #expect(try await writeInOtherProcess(token: 8) == "False\n")
        #expect(try await store.read(fencedBy: token) == value)
        #expect(try await writeInOtherProcess(token: 10) == "True\n")
        await self.expectFenced { _ = try await store.read(fencedBy: token) }
        #expect(try await store.read(fencedBy: FencingToken(rawValue: 11)) == Data("other".utf8))
    }

    @Test func `a store without a fenced read says so`() async throws {
        struct Plain: FencedStore {
            func write(_ value: Int, fencedBy token: FencingToken) async throws {}
            func read() async throws -> Fenced<Int>? { nil }
        }
        let refusal = await #expect(throws: LockError.self) { try await Plain().read(fencedBy: .zero) }
        #expect(refusal?.code == .unsupported)
    }

    @Test(arguments: FencedFile.Step.allCases)
    func `a crash at any step of a fenced read keeps the value`(step: FencedFile.Step) async throws {
        struct Crash: Error {}
        try await FencedFile(path: self.path).write(Data("old".utf8), fencedBy: FencingToken(rawValue: 1))
        let crashing = FencedFile(path: self.path) { if $0 == step { throw Crash() } }
        await #expect(throws: Crash.self) { try await crashing.read(fencedBy: FencingToken(rawValue: 2)) }
        let token = FencingToken(rawValue: step == .renamed ? 2 : 1)
        #expect(try await FencedFile(path: self.path).read() == Fenced(value: Data("old".utf8), token: token))
    }

    @Test(arguments: FencedFile.Step.allCases)
    func `a crash at any step leaves the old value or the new one`(step: FencedFile.Step) async throws {
        struct Crash: Error {}
        try await FencedFile(path: self.path).write(Data("old".utf8), fencedBy: FencingToken(rawValue: 1))
        let crashing = FencedFile(path: self.path) { if $0 == step { throw Crash() } }
        await #expect(throws: Crash.self) {
            try await crashing.write(Data("newer".utf8), fencedBy: FencingToken(rawValue: 2))
        }
        let fenced = try #require(try await FencedFile(path: self.path).read())
        let isNew = step == .renamed
        #expect(
            fenced == Fenced(value: Data((isNew ? "newer" : "old").utf8), token: FencingToken(rawValue: isNew ? 2 : 1))
        )
        try await FencedFile(path: self.path).write(Data("next".utf8), fencedBy: FencingToken(rawValue: 3))
        #expect(try await FencedFile(path: self.path).read()?.value == Data("next".utf8))
        #expect(!FileManager.default.fileExists(atPath: self.path + ".new"))
    }

    @Test(arguments: ["", "garbage", "holdfast-fenced 1 5 10\nshort", "holdfast-fenced 2 5 1\nx"])
    func `a file that is not whole is an error and is never overwritten`(text: String) async throws {
        try Data(text.utf8).write(to: URL(fileURLWithPath: self.path))
        let file = FencedFile(path: self.path)
        let reading = await #expect(throws: LockError.self) { try await file.read() }
        #expect(reading?.code == .storeCorrupted)
        await #expect(throws: LockError.self) { try await file.read(fencedBy: FencingToken(rawValue: .max)) }
        await #expect(throws: LockError.self) {
            try await file.write(Data("x".utf8), fencedBy: FencingToken(rawValue: .max))
        }
        #expect(try Data(contentsOf: URL(fileURLWithPath: self.path)) == Data(text.utf8))
    }

    @Test func `a fenced file is private and follows no links`() async throws {
        let file = FencedFile(path: self.path)
        try await file.write(Data("x".utf8), fencedBy: FencingToken(rawValue: 1))
        var info = stat()
        #expect(lstat(self.path, &info) == 0 && info.st_mode & 0o777 == 0o600)
        let link = self.sandbox.directory + "/link"
        try FileManager.default.createSymbolicLink(atPath: link, withDestinationPath: self.path)
        let refusal = await #expect(throws: LockError.self) {
            try await FencedFile(path: link).write(Data("y".utf8), fencedBy: FencingToken(rawValue: 2))
        }
        #expect(refusal?.code == .storeRefused)
        #expect(try await file.read()?.value == Data("x".utf8))
    }

    @Test func `writers in a race leave the highest token`() async throws {
        let path = self.path
        await withTaskGroup(of: Void.self) { group in
            for token in UInt64(1)...40 {
                group.addTask {
                    try? await FencedFile(path: path)
                        .write(Data("\(token)".utf8), fencedBy: FencingToken(rawValue: token))
                }
            }
        }
        #expect(
            try await FencedFile(path: path).read()
                == Fenced(value: Data("40".utf8), token: FencingToken(rawValue: 40))
        )
    }

    @Test func `a fenced table works inside the user's own transaction`() async throws {
        let database = try DatabaseQueue()
        try await database.write { database in
            try database.execute(sql: "CREATE TABLE log (line TEXT)")
            try FencedTable.makeTable("fenced", in: database)
            try FencedTable.write(Data("a".utf8), key: "k", fencedBy: FencingToken(rawValue: 5), in: database)
        }
        await #expect(throws: LockError.self) {
            try await database.write { database in
                try database.execute(sql: "INSERT INTO log VALUES ('late')")
                try FencedTable.write(Data("b".utf8), key: "k", fencedBy: FencingToken(rawValue: 4), in: database)
            }
        }
        #expect(try await database.read { try Int.fetchOne($0, sql: "SELECT count(*) FROM log") } == 0)
        #expect(try await FencedTable(database, key: "k").read()?.token == FencingToken(rawValue: 5))
    }
}
