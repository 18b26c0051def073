// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import Synchronization

@testable import HoldfastAudit

/// A disk that is full after some bytes.
final class SmallDisk: Sendable {
    private let room: Mutex<Int>

    init(room: Int = .max) { self.room = Mutex(room) }

    func setRoom(_ bytes: Int) { self.room.withLock { $0 = bytes } }

    /// Writes what there is room for, like `write(2)`.
    var write: AuditFile.Write {
        { descriptor, bytes in
            self.room.withLock { room in
                guard room > 0 else {
                    errno = ENOSPC
                    return -1
                }
                let count = HoldfastSystem.write(descriptor, bytes.baseAddress, min(room, bytes.count))
                room -= max(0, count)
                return count
            }
        }
    }
}

/// A folder with an audit log, and what a test does to its files.
final class LogFolder: Sendable {
    static let key = AuditLogConfiguration.key("0123456789abcdef0123456789abcdef")

    let folder: String
    let disk = SmallDisk()
    var path: String { self.folder + "/audit.log" }

    init() throws { self.folder = try TemporaryDirectory.make(prefix: "audit") }

    deinit { TemporaryDirectory.remove(self.folder) }

    /// The files of the log, the present one last.
    var files: [String] {
        get throws {
            let names = try FileManager.default.contentsOfDirectory(atPath: self.folder).filter { $0 != "audit.log" }
            return (names.sorted() + ["audit.log"]).map { "\(self.folder)/\($0)" }
        }
    }

    var text: String {
        get throws { try String(contentsOfFile: self.path, encoding: .utf8) }
    }

    var lines: [String] {
        get throws { try self.text.split(separator: "\n").map(String.init) }
    }

    /// The actions of all entries.
    var actions: [String] {
        get throws { try self.lines.compactMap { AuditRecord(line: Array($0.utf8))?.action } }
    }

    func replace(_ text: String) throws { try Data(text.utf8).write(to: URL(filePath: self.path)) }

    /// Changes the lines as somebody with an editor would.
    func edit(_ change: (inout [String]) -> Void) throws {
        var lines = try self.lines
        change(&lines)
        try self.replace(lines.map { $0 + "\n" }.joined())
    }

    func append(_ text: String) throws { try self.replace(self.text + text) }

    func writer(_ configuration: AuditLogConfiguration = .signed) -> AuditWriter {
        AuditWriter(path: self.path, configuration: configuration, write: self.disk.write)
    }

    /// Writes some changes as a process that ends afterwards.
    func write(_ count: Int, _ configuration: AuditLogConfiguration = .signed) throws {
        var writer = self.writer(configuration)
        try writer.write((1...count).map { AuditEntry(.revoke, by: AuditActor(name: "ci"), on: "lock \($0)") })
    }

    func verify(_ keys: [AuditKey] = [LogFolder.key], heads: [AuditHead] = []) throws -> AuditReport {
        try AuditVerification(keys: keys, heads: heads).verify(files: self.files)
    }
}

extension AuditLogConfiguration {
    /// All kinds, with a key.
    static var signed: AuditLogConfiguration {
        var configuration = AuditLogConfiguration()
        configuration.kinds = Set(AuditKind.allCases)
        configuration.key = LogFolder.key
        return configuration
    }

    static var unsigned: AuditLogConfiguration {
        var configuration = Self.signed
        configuration.key = nil
        return configuration
    }

    fileprivate static func key(_ text: String) -> AuditKey {
        do { return try AuditKey(text) } catch { fatalError("\(error)") }
    }
}
