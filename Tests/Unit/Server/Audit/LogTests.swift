// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastTesting
import Synchronization
import Testing

@testable import HoldfastAudit

@Suite("Recording in an audit log")
struct LogTests {
    let files: LogFolder
    let clock = ManualClock()

    init() throws { self.files = try LogFolder() }

    /// Runs a log until a function returns.
    private func run(
        _ configuration: AuditLogConfiguration = .signed,
        while body: (AuditLog) async throws -> Void
    ) async throws {
        let log = try await AuditLog(path: self.files.path, configuration: configuration, write: self.files.disk.write)
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { await log.run(clock: self.clock) }
            try await body(log)
            group.cancelAll()
        }
    }

    @Test("everything that was recorded before the end is written")
    func end() async throws {
        try await self.run { log in
            for number in 0..<200 { log.record(AuditEntry(.acquire, by: nil, on: "\(number)")) }
            log.countRenewals(3)
        }
        let report = try self.files.verify()
        #expect(report.fault == nil)
        #expect(report.count == 202)
        #expect(report.isClosed)
        #expect(try self.files.lines.last?.contains(#""renewals":"3""#) == true)
    }

    @Test("only the selected kinds are recorded")
    func kinds() async throws {
        var configuration = AuditLogConfiguration.signed
        configuration.kinds = [.change]
        try await self.run(configuration) { log in
            for action in [AuditAction.acquire, .accessDenied, .invalidate] { log.record(AuditEntry(action, by: nil)) }
        }
        #expect(try self.files.actions == ["log.opened", "cache.invalidate", "log.closed"])
    }

    @Test("heads are recorded and passed on at an interval, also when nothing happens")
    func heads() async throws {
        let (heads, continuation) = AsyncStream.makeStream(of: AuditHead.self)
        var configuration = AuditLogConfiguration.signed
        configuration.headInterval = .seconds(60)
        configuration.onHead = { continuation.yield($0) }
        var noted: [AuditHead] = []
        try await self.run(configuration) { _ in
            for await head in heads {
                noted.append(head)
                if noted.count == 3 { break }
                for _ in 0..<12 {
                    await self.clock.nextTimerScheduled()
                    self.clock.advance(by: AuditLog.retryInterval)
                }
            }
        }
        #expect(try self.files.actions == ["log.opened", "log.head", "log.head", "log.closed"])
        #expect(noted.map(\.sequence) == [1, 2, 3])
        #expect(try self.files.verify(heads: noted).fault == nil)
    }

    @Test("a full disk is reported once, stops changes, and leaves a number of dropped entries")
    func fullDisk() async throws {
        let (statuses, continuation) = AsyncStream.makeStream(of: AuditLogStatus.self)
        var configuration = AuditLogConfiguration.signed
        configuration.capacity = 100
        configuration.onStatusChange = { continuation.yield($0) }
        self.files.disk.setRoom(700)
        try await self.run(configuration) { log in
            for _ in 0..<10 { log.record(AuditEntry(.acquire, by: nil)) }
            let problem = try #require(await statuses.first { _ in true }?.problem)
            #expect(problem.contains("No space left"))
            await #expect(throws: AuditError.self) { try await log.recordDurably(AuditEntry(.jobPause, by: nil)) }
            for _ in 0..<200 { log.record(AuditEntry(.acquire, by: nil)) }
            log.record(AuditEntry(.revoke, by: nil, on: "important"))
            #expect(log.status.dropped > 100)
            self.files.disk.setRoom(.max)
            await self.clock.nextTimerScheduled()
            self.clock.advance(by: AuditLog.retryInterval)
            #expect(await statuses.first { _ in true }?.problem == nil)
            try await log.recordDurably(AuditEntry(.jobRun, by: nil))
        }
        continuation.finish()
        #expect(await statuses.first { _ in true } == nil, "each change is reported once")
        #expect(try self.files.verify().fault == nil)
        let records = try self.files.lines.compactMap { AuditRecord(line: Array($0.utf8)) }
        let acquired = records.count { $0.action == "lock.acquire" }
        let dropped = try #require(records.first { $0.action == "log.dropped" }?.details?["operation"])
        #expect(acquired + (Int(dropped) ?? 0) == 210)
        #expect(records.suffix(4).map(\.action) == ["log.dropped", "lock.revoke", "job.run", "log.closed"])
    }

    @Test("a durable entry is in the file when the call returns, and the first one that does not fit throws")
    func durable() async throws {
        try await self.run { log in
            try await log.recordDurably(AuditEntry(.cacheRead, by: nil))
            #expect(try self.files.actions == ["log.opened", "cache.read"])
            self.files.disk.setRoom(20)
            await #expect(throws: AuditError.self) { try await log.recordDurably(AuditEntry(.revoke, by: nil)) }
            self.files.disk.setRoom(.max)
        }
        #expect(try self.files.verify().fault == nil)
    }

    @Test("durable entries of many tasks and other entries make one chain")
    func concurrent() async throws {
        try await self.run { log in
            try await withThrowingDiscardingTaskGroup { group in
                for _ in 0..<20 {
                    group.addTask {
                        log.record(AuditEntry(.acquire, by: nil))
                        try await log.recordDurably(AuditEntry(.revoke, by: nil))
                    }
                }
            }
            #expect(try self.files.actions.count == 41)
        }
        #expect(try self.files.verify().fault == nil)
    }

    @Test("a disk that does not answer ends the wait with an error")
    func silentDisk() async throws {
        let gate = DispatchSemaphore(value: 0)
        let write = self.files.disk.write
        let log = try await AuditLog(path: self.files.path, configuration: .signed) { descriptor, bytes in
            gate.wait()
            gate.signal()
            return write(descriptor, bytes)
        }
        defer { gate.signal() }
        await withDiscardingTaskGroup { group in
            group.addTask {
                await self.clock.nextTimerScheduled()
                self.clock.advance(by: AuditLog.writeTimeout)
            }
            await #expect(throws: AuditError.self) {
                try await log.recordDurably(AuditEntry(.revoke, by: nil), clock: self.clock)
            }
        }
    }

    @Test("a full disk stops nothing if unrecorded changes are allowed, or if the kind is not selected")
    func unrecorded() async throws {
        var allowing = AuditLogConfiguration.signed
        allowing.allowsUnrecordedChanges = true
        var selecting = AuditLogConfiguration.signed
        selecting.kinds = [.access]
        self.files.disk.setRoom(0)
        for configuration in [allowing, selecting] {
            try await self.run(configuration) { try await $0.recordDurably(AuditEntry(.revoke, by: nil)) }
        }
    }

    @Test("a log that cannot be opened says so at once")
    func unusable() async throws {
        let first = try await AuditLog(path: self.files.path)
        await #expect(throws: AuditError.self) { try await AuditLog(path: first.path) }
        await #expect(throws: AuditError.self) { try await AuditLog(path: self.files.folder) }
        await #expect(throws: AuditError.self) { try await AuditLog(path: self.files.folder + "/none/audit.log") }
    }

    @Test("a log can run again after its end")
    func again() async throws {
        let log = try await AuditLog(path: self.files.path, configuration: .signed)
        for _ in 0..<2 {
            log.record(AuditEntry(.revoke, by: nil))
            await withTaskGroup(of: Void.self) { group in
                group.addTask { await log.run(clock: self.clock) }
                group.cancelAll()
            }
        }
        #expect(try self.files.verify().fault == nil)
        #expect(try self.files.actions.count { $0 == "lock.revoke" } == 2)
        #expect(try self.files.verify().uncleanEndCount == 0)
        try self.files.edit { $0.removeLast() }
        try self.files.write(1)
        #expect(try self.files.verify().uncleanEndCount == 1)
    }
}
