// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem
import Testing

struct FileDescriptorTests {
    private let folder: Folder

    init() throws { self.folder = try Folder() }

    @Test(arguments: [0, 1, 65_535, 65_536, 65_537, 200_000])
    func `a file is read to its end, or to one byte more than the limit`(size: Int) throws {
        let bytes = (0..<size).map { UInt8($0 % 251) }
        try self.folder.write(bytes, to: "file")
        for limit in [0, 65_536, size, .max] {
            let read = try FileDescriptor(opening: self.folder["file"], flags: O_RDONLY).readAll(limit: limit)
            #expect(read == (size > limit ? Array(bytes[...limit]) : bytes))
        }
    }

    @Test func `a read at an offset is short only at the end, and keeps the position`() throws {
        try self.folder.write(0..<10, to: "file")
        let file = try FileDescriptor(opening: self.folder["file"], flags: O_RDONLY)
        let reads = [try file.read(count: 2, at: 3), try file.read(count: 5, at: 8), try file.read(count: 2)]
        #expect(reads == [[3, 4], [8, 9], [0, 1]])
    }

    @Test func `a pipe gives what it has, is no regular file, and stays open when it is borrowed`() throws {
        var ends: [Int32] = [0, 0]
        try #require(pipe(&ends) == 0)
        defer { for end in ends { close(end) } }
        for byte: UInt8 in [1, 2] {
            try FileDescriptor(borrowing: ends[1]).write([byte])
            let available = try FileDescriptor(borrowing: ends[0]).readAvailable()
            #expect(available == [byte])
        }
        let error = #expect(throws: FileError.self) { try FileDescriptor(borrowing: ends[0]).readAll(limit: 1) }
        #expect(error?.code == FileError.notRegular)
        #expect(error.map { LockError($0).code } == .storeRefused)
    }

    @Test func `a write continues after a short write and after a signal`() throws {
        var (calls, received) = (0, [UInt8]())
        try FileDescriptor(opening: self.folder["file"], flags: O_WRONLY | O_CREAT).write([1, 2, 3]) { _, rest in
            calls += 1
            errno = EINTR
            if calls == 2 { return -1 }
            received.append(rest[0])
            return 1
        }
        #expect(calls == 4 && received == [1, 2, 3])
    }

    @Test func `a write that makes no progress is a full disk`() throws {
        let error = #expect(throws: FileError.self) {
            try FileDescriptor(opening: self.folder["file"], flags: O_WRONLY | O_CREAT).write([1]) { _, _ in 0 }
        }
        #expect(error?.code == ENOSPC)
    }

    @Test func `a symbolic link is followed only on request`() throws {
        try self.folder.write([1], to: "file")
        let link = self.folder["link"]
        try #require(symlink("file", link) == 0)
        let error = #expect(throws: FileError.self) { try self.folder.read("link") }
        #expect(error?.message == "cannot open \(link): it is a symbolic link")
        #expect(error?.reworded(to: "read").message == "cannot read \(link): it is a symbolic link")
        let file = try FileDescriptor(opening: link, flags: O_RDONLY, followsLinks: true)
        let before = file.isStill(at: link)
        unlink(self.folder["file"])
        let after = file.isStill(at: link)
        #expect(before && !after)
    }

    @Test func `one descriptor has the lock at a time`() throws {
        let first = try FileDescriptor(opening: self.folder["lock"], flags: O_RDWR | O_CREAT)
        let second = try FileDescriptor(opening: self.folder["lock"], flags: O_RDWR)
        try first.lock()
        let whileLocked = try second.tryLock()
        first.unlock()
        let afterwards = try second.tryLock()
        #expect(!whileLocked && afterwards)
    }

    @Test func `the file size limit is an error and does not end the process`() async {
        await #expect(processExitsWith: .success) {
            let folder = try Folder()
            // The parent process may have set the signal to be ignored.
            signal(SIGXFSZ, SIG_DFL)
            #if canImport(Glibc)
            let resource = __rlimit_resource_t(RLIMIT_FSIZE.rawValue)
            #else
            let resource = RLIMIT_FSIZE
            #endif
            var original = rlimit()
            getrlimit(resource, &original)
            var limit = rlimit(rlim_cur: 10, rlim_max: original.rlim_max)
            setrlimit(resource, &limit)
            defer { setrlimit(resource, &original) }
            let error = #expect(throws: FileError.self) { try folder.write(0..<20, to: "file") }
            #expect(error?.code == EFBIG)
            #expect(try folder.read("file") == Array(0..<10))
        }
    }
}
