// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastSystem
import Testing

@testable import HoldfastAudit

@Suite("Files of an audit log")
struct WriterTests {
    let log: LogFolder

    init() throws { self.log = try LogFolder() }

    private func entry(_ name: String = "nightly") -> AuditEntry { AuditEntry(.revoke, by: nil, on: name) }

    @Test("only the owner can read the file")
    func mode() throws {
        try self.log.write(1)
        var status = stat()
        #expect(stat(self.log.path, &status) == 0)
        #expect(status.st_mode & 0o777 == 0o600)
    }

    @Test("the next file has the mode of the full one")
    func modeAfterRotation() throws {
        var configuration = AuditLogConfiguration.signed
        configuration.maximumFileSize = 1
        var writer = self.log.writer(configuration)
        try writer.write([self.entry()])
        #expect(chmod(self.log.path, 0o640) == 0)
        for _ in 0..<2 { try writer.write((0..<150).map { self.entry("\($0)") }) }
        var status = stat()
        #expect(try self.log.files.count > 1)
        #expect(stat(self.log.path, &status) == 0 && status.st_mode & 0o777 == 0o640)
    }

    @Test("the chain goes on after a restart")
    func restart() throws {
        for _ in 0..<3 { try self.log.write(2) }
        let report = try self.log.verify()
        #expect(report.fault == nil)
        #expect(report.count == 9)
        #expect(try self.log.actions.count { $0 == "log.opened" } == 3)
    }

    @Test("the chain goes on from file to file, and old files are removed")
    func rotation() throws {
        var configuration = AuditLogConfiguration.signed
        configuration.maximumFileSize = 1
        configuration.keptFiles = 2
        var writer = self.log.writer(configuration)
        for _ in 0..<5 { try writer.write((0..<150).map { self.entry("\($0)") }) }
        let files = try self.log.files
        #expect(files.count == 3)
        #expect(files[0].wholeMatch(of: /.*\/audit\.log\.[0-9]{8}T[0-9]{6}Z/) != nil)
        for keys in [files, files.reversed()] {
            let report = try AuditVerification(keys: [LogFolder.key]).verify(files: keys)
            #expect(report.fault == nil)
            #expect(report.first ?? 0 > 1)
        }
        let gap = try AuditVerification().verify(files: [files[0], files[2]])
        #expect(gap.fault?.problem == .removed)
        #expect(gap.fault?.file == files[2])
        let first = try #require(try self.log.lines.first)
        let record = try #require(AuditRecord(line: Array(first.utf8)))
        #expect(record.action == "log.continued")
        #expect(files[1] == "\(self.log.folder)/\(record.details?["previous"] ?? "")")
        #expect(record.details?["removed"] != nil)
    }

    @Test("a file that cannot be renamed becomes longer, and the log says why")
    func renameFails() throws {
        // The name of the file is almost as long as names can be.
        let path = "\(self.log.folder)/\(String(repeating: "x", count: 250))"
        var configuration = AuditLogConfiguration.unsigned
        configuration.maximumFileSize = 1
        var writer = AuditWriter(path: path, configuration: configuration, write: self.log.disk.write)
        try writer.write((0..<400).map { self.entry("\($0)") })
        let report = try AuditVerification().verify(files: [path])
        #expect(report.fault == nil)
        let records = try String(contentsOfFile: path, encoding: .utf8).split(separator: "\n")
            .compactMap { AuditRecord(line: Array($0.utf8)) }
        #expect(records.count { $0.action == "lock.revoke" } == 400)
        let failures = records.filter { $0.action == "log.continued" }
        #expect((1...3).contains(failures.count))
        #expect(failures.first?.reason?.contains("name too long") == true)
    }

    @Test("the chain goes on in a new file if the old one was moved away, by a running and by a new process")
    func moved() throws {
        var writer = self.log.writer()
        try writer.write([self.entry()])
        #expect(rename(self.log.path, self.log.path + ".1") == 0)
        try writer.write([self.entry()])
        #expect(rename(self.log.path, self.log.path + ".2") == 0)
        writer.close()
        try self.log.write(1)
        let report = try self.log.verify()
        #expect(report.fault == nil)
        #expect(report.count == 6)
    }

    @Test("an incomplete last line is removed and noted, wherever a crash has cut it")
    func crash() throws {
        try self.log.write(2)
        let text = try self.log.text
        let last = try #require(try self.log.lines.last).utf8.count + 1
        for length in [1, 12, 200, last - 2] {
            try self.log.replace(String(text.dropLast(last - length)))
            #expect(try self.log.verify().fault == nil, "an incomplete end is no fault")
            try self.log.write(1)
            #expect(try self.log.verify().fault == nil)
            #expect(try self.log.actions.suffix(3) == ["log.repaired", "log.opened", "lock.revoke"])
        }
        // Only the end of the line is missing: nothing is lost.
        try self.log.replace(String(text.dropLast()))
        try self.log.write(1)
        #expect(try self.log.verify().count == 5)
        // The first line of all.
        try self.log.replace(String(text.prefix(30)))
        try self.log.write(1)
        #expect(try self.log.verify().count == 3)
    }

    @Test("an incomplete line that could not be removed is accepted with its note only")
    func note() throws {
        try self.log.write(1)
        let text = try self.log.text
        let head = try #require(try self.log.verify().head)
        var entry = AuditEntry(.repaired, by: nil)
        for (bytes, isFine) in [("13", true), ("14", false)] {
            entry.details["bytes"] = bytes
            let line = AuditLine.encode(entry, after: head, key: LogFolder.key).line
            try self.log.replace(text + #"{"v":1,"seq":"# + "\n" + String(decoding: line, as: UTF8.self))
            #expect(try self.log.verify().fault?.problem == (isFine ? nil : .foreign))
            #expect(try self.log.verify().incompleteCount == (isFine ? 1 : 0))
        }
    }

    @Test("after a full disk the log has every entry once, wherever it was full")
    func fullDisk() throws {
        var writer = self.log.writer()
        try writer.write([self.entry("0")])
        for (number, room) in [0, 1, 250, 1000, 1500].enumerated() {
            self.log.disk.setRoom(room)
            #expect(throws: AuditError.self) { try writer.write((0..<20).map { self.entry("\(number) \($0)") }) }
            #expect(!writer.backlog.isEmpty)
            #expect(try self.log.text.hasSuffix("\n"))
            self.log.disk.setRoom(.max)
            try writer.write()
            #expect(writer.backlog.isEmpty)
        }
        #expect(try self.log.verify().fault == nil)
        #expect(try self.log.verify().count == 102)
    }

    @Test("a second process is refused with a clear error, and the first one goes on")
    func twoWriters() throws {
        var first = self.log.writer()
        try first.write([self.entry()])
        var second = self.log.writer()
        let error = #expect(throws: AuditError.self) { try second.write([self.entry()]) }
        #expect(error?.description.contains("another process writes the audit log \(self.log.path)") == true)
        // Also while the first one is about to begin a new file.
        #expect(rename(self.log.path, self.log.path + ".20260131T140307Z") == 0)
        #expect(throws: AuditError.self) { try second.write() }
        try first.write([self.entry()])
        first.close()
        try second.write()
        #expect(try self.log.verify().fault == nil)
    }

    @Test("files of other programs are not touched")
    func foreign() throws {
        for text in ["root:x:0:0\n", "x", "\n\n", "{\"v\":1}\n"] {
            try self.log.replace(text)
            #expect(throws: AuditError.self) { try self.log.write(1) }
            #expect(try self.log.text == text)
        }
        #expect(unlink(self.log.path) == 0)
        #expect(symlink("/dev/null", self.log.path) == 0)
        let error = #expect(throws: AuditError.self) { try self.log.write(1) }
        #expect(error?.description.contains("symbolic link") == true)
    }

    @Test("damage before the end stays in the file, and the chain goes on after the last intact entry")
    func damaged() throws {
        try self.log.write(3)
        try self.log.edit { $0[3] = "damaged" }
        try self.log.write(1)
        let fault = try #require(try self.log.verify().fault)
        #expect(fault.problem == .foreign)
        #expect(fault.line == 4)
    }
}
