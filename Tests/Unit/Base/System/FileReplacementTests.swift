// SPDX-License-Identifier: Apache-2.0

import Foundation
import Holdfast
import HoldfastCore
import HoldfastSystem
import Testing

struct FileReplacementTests {
    private let folder: Folder

    init() throws {
        self.folder = try Folder()
        try self.folder.write([1], to: "file")
    }

    @Test func `the file changes with the commit, and stays open`() throws {
        let replacement = try FileReplacement(of: self.folder["file"], draft: self.folder["draft"])
        try replacement.file.write([2])
        try replacement.file.flush()
        #expect(try self.folder.read("file") == [1])
        try replacement.commit().write([3])
        try FileReplacement.flushDirectory(of: self.folder["file"])
        #expect(try self.folder.read("file") == [2, 3])
        #expect(try self.folder.read("draft") == nil)
    }

    @Test func `a draft is removed without a commit, and after one that fails`() throws {
        try FileReplacement(of: self.folder["file"], draft: self.folder["draft"]).file.write([2])
        #expect(try self.folder.read("draft") == nil)
        #expect(try self.folder.read("file") == [1])
        try #require(mkdir(self.folder["directory"], 0o700) == 0)
        let error = #expect(throws: FileError.self) {
            _ = try FileReplacement(of: self.folder["directory"], draft: self.folder["draft"]).commit()
        }
        #expect(error?.code == EISDIR)
        #expect(try self.folder.read("draft") == nil)
    }

    @Test func `the draft of another writer is neither used nor removed`() throws {
        try self.folder.write([9], to: "draft")
        let error = #expect(throws: FileError.self) {
            _ = try FileReplacement(of: self.folder["file"], draft: self.folder["draft"])
        }
        #expect(error?.code == EEXIST)
        #expect(try self.folder.read("draft") == [9])
    }

    @Test func `a fenced file removes the draft of a crashed write, and throws a LockError`() async throws {
        try self.folder.write([9], to: "fenced.new")
        let file = FencedFile(path: self.folder["fenced"])
        try await file.write(Data([1]), fencedBy: FencingToken(rawValue: 1))
        #expect(try await file.read()?.value == Data([1]))
        #expect(try self.folder.read("fenced.new") == nil)
        let error = await #expect(throws: LockError.self) { try await FencedFile(path: self.folder.path).read() }
        #expect(error?.code == .storeRefused && error?.message == "\(self.folder.path) is not a regular file")
    }

    @Test(arguments: [false, true])
    func `a new file gets the owner, group and mode of the old one`(isExact: Bool) throws {
        let path = self.folder["file"]
        chmod(path, 0o640)
        if geteuid() == 0 { _ = chown(path, 61001, 62000) }
        let old = try self.folder.status(of: "file")
        let ownership = try #require(FileOwnership(for: path))
        let replacement = try FileReplacement(of: path)
        let isGiven =
            if isExact { try ownership.giveExactly(to: replacement.file) } else {
                ownership.give(to: replacement.file.rawValue)
            }
        try replacement.commit()
        let new = try self.folder.status(of: "file")
        #expect(isGiven && new.st_ino != old.st_ino)
        #expect((new.st_uid, new.st_gid, new.st_mode) == (old.st_uid, old.st_gid, old.st_mode))
    }
}
