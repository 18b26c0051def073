// SPDX-License-Identifier: Apache-2.0

import Foundation
import Synchronization
import Testing

@testable import HoldfastAccess

@Suite
struct AccessFileTests {
    private let folder: Folder
    private let path: String
    private let events = Events()

    private final class Events: Sendable {
        private let list = Mutex<[AccessFile.Event]>([])

        func add(_ event: AccessFile.Event) { self.list.withLock { $0.append(event) } }

        /// The events since the last call: `changed`, or the message.
        func take() -> [String] {
            self.list.withLock { list in
                defer { list = [] }
                return list.map { $0 == .changed ? "changed" : "\($0)" }
            }
        }
    }

    init() throws {
        self.folder = try Folder()
        self.path = self.folder.file("access.json")
    }

    private static func text(_ names: String...) -> String {
        "{\"clients\": {" + names.map { "\"\($0)\": {\"rules\": {\"role\": \"viewer\"}}" }.joined(separator: ",") + "}}"
    }

    private func write(_ text: String, modified: Date? = nil) throws {
        // The file stays the same one, so that only its time and size can show the change.
        if !FileManager.default.fileExists(atPath: self.path) {
            #expect(FileManager.default.createFile(atPath: self.path, contents: nil))
        }
        let file = try #require(FileHandle(forWritingAtPath: self.path))
        try file.truncate(atOffset: 0)
        try file.write(contentsOf: Data(text.utf8))
        try file.close()
        if let modified {
            try FileManager.default.setAttributes([.modificationDate: modified], ofItemAtPath: self.path)
        }
    }

    private static func names(_ policy: AccessPolicy) -> [String] { policy.clients.map(\.name) }

    @Test
    func `a changed file is used after a second, and a broken one never`() throws {
        try self.write(Self.text("a"))
        let file = try AccessFile(self.path, report: self.events.add)
        var now = ContinuousClock.now + .seconds(5)
        func names(after time: Duration) -> [String] {
            now += time
            return Self.names(file.policy(at: now))
        }
        #expect(names(after: .zero) == ["a"] && self.events.take().isEmpty)
        try self.write(Self.text("b"))
        #expect(names(after: .milliseconds(999)) == ["a"])
        #expect(names(after: .milliseconds(1)) == ["b"] && self.events.take() == ["changed"])

        try self.write("{\n")
        #expect(names(after: .seconds(1)) == ["b"])
        let problems = self.events.take()
        #expect(problems.count == 1 && problems.first?.contains("\(self.path): line 2: ") == true)
        #expect(names(after: .seconds(1)) == ["b"] && self.events.take().isEmpty)

        try FileManager.default.removeItem(atPath: self.path)
        #expect(names(after: .seconds(1)) == ["b"] && names(after: .seconds(1)) == ["b"])
        #expect(self.events.take().count == 1)
        try self.write(Self.text("c", "d"))
        #expect(names(after: .seconds(1)) == ["c", "d"] && self.events.take() == ["changed"])
    }

    @Test
    func `a file without a change is not read`() throws {
        let past = Date(timeIntervalSince1970: 1_700_000_000)
        try self.write(Self.text("a"), modified: past)
        let file = try AccessFile(self.path)
        let now = ContinuousClock.now
        // The size, the time and the file are the same: only a reader would notice.
        try self.write(Self.text("b"), modified: past)
        #expect(Self.names(file.policy(at: now + .seconds(5))) == ["a"])
        try self.write(Self.text("b"), modified: past.after(.seconds(1)))
        #expect(Self.names(file.policy(at: now + .seconds(10))) == ["b"])
    }

    @Test
    func `a second change within the same moment is not missed`() throws {
        let present = Date.now
        try self.write(Self.text("a"), modified: present)
        let file = try AccessFile(self.path)
        try self.write(Self.text("b"), modified: present)
        #expect(Self.names(file.policy(at: .now + .seconds(5))) == ["b"])
    }

    @Test
    func `a replaced symbolic link is a change, as Kubernetes makes it`() throws {
        for name in ["one", "two"] {
            try Data(Self.text(name).utf8).write(to: URL(fileURLWithPath: self.folder.file(name)))
        }
        let manager = FileManager.default
        try manager.createSymbolicLink(atPath: self.path, withDestinationPath: "one")
        let file = try AccessFile(self.path)
        try manager.removeItem(atPath: self.path)
        try manager.createSymbolicLink(atPath: self.path, withDestinationPath: "two")
        #expect(Self.names(file.policy(at: .now + .seconds(5))) == ["two"])
    }

    @Test
    func `a file that cannot be a policy is refused at the start`() throws {
        func cause(_ path: String) -> String? {
            do {
                _ = try AccessFile(path)
                return nil
            } catch {
                return "\(error)"
            }
        }
        #expect(cause(self.path)?.contains("no such file") == true)
        #expect(cause(self.folder.path)?.contains("not a regular file") == true)
        try self.write(Self.text("a"))
        try FileManager.default.setAttributes([.posixPermissions: 0o666], ofItemAtPath: self.path)
        #expect(cause(self.path)?.contains("chmod o-w") == true)
        try FileManager.default.setAttributes([.posixPermissions: 0o644], ofItemAtPath: self.path)
        #expect(cause(self.path) == nil)
        try self.write(String(repeating: " ", count: PolicyStorage.maximumLength + 1))
        #expect(cause(self.path)?.contains("larger than") == true)
    }

    @Test
    func `a change of the file keeps its mode and its links, and a failed one keeps everything`() throws {
        let link = self.folder.file("link")
        try FileManager.default.createSymbolicLink(atPath: link, withDestinationPath: "access.json")
        try self.write("")
        try FileManager.default.setAttributes([.posixPermissions: 0o640], ofItemAtPath: self.path)
        let token = try ClientToken.random(for: "ci")
        func add() throws(AccessPolicyError) {
            try AccessPolicy.change(file: link) { policy throws(AccessPolicyError) in
                try policy.adding(token, rule: AccessRule(.viewer), expiringAfter: nil, at: noon)
            }
        }
        try add()
        let text = try String(contentsOfFile: self.path, encoding: .utf8)
        #expect(throws: AccessPolicyError.self) { try add() }
        #expect(try String(contentsOfFile: self.path, encoding: .utf8) == text)
        #expect(try AccessPolicy(contentsOf: link).client(for: .token(token.text), from: nil, at: noon).name == "ci")
        #expect(try FileManager.default.destinationOfSymbolicLink(atPath: link) == "access.json")
        let mode = try FileManager.default.attributesOfItem(atPath: self.path)[.posixPermissions] as? Int
        #expect(mode == 0o640)
        #expect(
            try FileManager.default.contentsOfDirectory(atPath: self.folder.path).sorted() == ["access.json", "link"]
        )
    }

    @Test
    func `no other command changes the file meanwhile`() throws {
        let folder = open(self.folder.path, O_RDONLY)
        defer { close(folder) }
        try AccessPolicy.change(file: self.path) { policy throws(AccessPolicyError) in
            #expect(flock(folder, LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK)
            return policy
        }
        #expect(flock(folder, LOCK_EX | LOCK_NB) == 0)
    }
}
