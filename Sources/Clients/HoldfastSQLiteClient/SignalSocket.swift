// SPDX-License-Identifier: Apache-2.0

import Dispatch
import FoundationEssentials
package import HoldfastCore
import HoldfastSystem
import Synchronization

/// A Unix datagram socket through which other processes send signals to a store object.
///
/// The sockets are in a directory beside the database. Sending never blocks. A signal is dropped if the receiver's
/// buffer is full, and the periodic check of waiting requests then replaces it. Socket addresses use `/proc/self/fd`,
/// because they are too short for long paths.
package final class SignalSocket: Sendable {
    /// The suffix of the directory's name.
    package static let suffix = "-signals"
    /// The maximum length of a datagram in bytes, which fits into the smallest socket buffer.
    package static let maximumLength = 1600
    /// The age in seconds at which an unused socket file can be removed.
    ///
    /// A younger file can belong to a process that is about to use it.
    private static let staleAge = 10

    private let directory: Int32
    private let sender: Int32
    private let source: Mutex<any DispatchSourceRead>
    private let name: String

    /// Creates the directory and the socket, and removes sockets of ended processes.
    ///
    /// - Parameters:
    ///   - database: The database file.
    ///   - name: The name of this store object, without slashes.
    ///   - onDatagram: The function that receives each datagram, on a queue of its own.
    /// - Throws: `LockError` if the socket cannot be created.
    package init(database: String, name: String, onDatagram: @escaping @Sendable (ArraySlice<UInt8>) -> Void)
        throws(LockError)
    {
        let path = database + Self.suffix
        mkdir(path, 0o700)
        let directory = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
        guard directory >= 0 else { throw PathFailure.error(errno, path: path) }
        StorePath.letIn(directory, like: database)
        guard Self.isTrusted(directory, beside: database) else {
            close(directory)
            throw LockError(.storeRefused, "\(path) belongs to another user; remove it or choose another lock file")
        }
        Self.removeStale(in: path, directory: directory)
        let receiver = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue), 0)
        let sender = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue), 0)
        let file = name + ".sock"
        unlinkat(directory, file, 0)
        guard receiver >= 0, sender >= 0,
            Self.withAddress(of: file, in: directory, body: { bind(receiver, $0, $1) }) == 0
        else {
            let reason = errno
            for descriptor in [receiver, sender, directory] where descriptor >= 0 { close(descriptor) }
            throw PathFailure.error(reason, path: path)
        }
        Self.letIn(file, in: directory, like: database)
        self.directory = directory
        self.sender = sender
        self.name = file
        let source = DispatchSource.makeReadSource(
            fileDescriptor: receiver,
            queue: DispatchQueue(label: "holdfast.sqlite.signals", qos: .userInitiated)
        )
        source.setEventHandler { Self.receive(from: receiver, onDatagram) }
        source.setCancelHandler { close(receiver) }
        source.activate()
        self.source = Mutex(source)
    }

    deinit {
        self.source.withLock { $0.cancel() }
        unlinkat(self.directory, self.name, 0)
        close(self.sender)
        close(self.directory)
    }

    /// Sends a datagram to the socket with a name.
    package func send(_ datagram: [UInt8], to channel: String) {
        // The name comes from the file. The check keeps the path inside the directory.
        guard !channel.isEmpty, channel.utf8.allSatisfy({ Self.isNameByte($0) }) else { return }
        _ = Self.withAddress(of: channel + ".sock", in: self.directory) { address, length in
            Int32(sendto(self.sender, datagram, datagram.count, Int32(MSG_NOSIGNAL), address, length))
        }
    }

    /// The names under which store objects receive signals, including those that have just ended.
    package var channels: [String] {
        guard let directory = fdopendir(openat(self.directory, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC)) else {
            return []
        }
        defer { closedir(directory) }
        var names: [String] = []
        while let entry = readdir(directory) {
            let name = withUnsafeBytes(of: &entry.pointee.d_name) {
                String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self)
            }
            if name.hasSuffix(".sock") { names.append(String(name.dropLast(5))) }
        }
        return names
    }

    /// Whether signals reach this socket: nobody has deleted its file.
    package var isReachable: Bool { self.reaches(String(self.name.dropLast(5))) }

    /// Returns whether a store object receives signals under a name.
    package func reaches(_ channel: String) -> Bool {
        guard !channel.isEmpty, channel.utf8.allSatisfy({ Self.isNameByte($0) }) else { return false }
        // An empty datagram carries no signal; sending it fails if there is no receiver.
        return Self.withAddress(of: channel + ".sock", in: self.directory) { address, length in
            sendto(self.sender, nil, 0, Int32(MSG_NOSIGNAL), address, length) == 0 || errno == EAGAIN ? 0 : -1
        } == 0
    }

    /// Returns the names of socket files that no process uses any more.
    package static func stale(in path: String) -> [String] {
        let directory = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
        guard directory >= 0 else { return [] }
        defer { close(directory) }
        return Self.staleNames(in: path, directory: directory)
    }

    /// Returns whether only users of the database can read signals, which contain secret IDs.
    private static func isTrusted(_ directory: Int32, beside database: String) -> Bool {
        var info = stat()
        var file = stat()
        guard fstat(directory, &info) == 0, stat(database, &file) == 0 else { return false }
        if info.st_uid == geteuid() || info.st_uid == file.st_uid || geteuid() == 0 { return true }
        return file.st_mode & 0o020 != 0 && info.st_gid == file.st_gid && info.st_mode & 0o007 == 0
    }

    /// Lets all users of the database send to a socket.
    private static func letIn(_ name: String, in directory: Int32, like database: String) {
        var file = stat()
        guard stat(database, &file) == 0, geteuid() == 0 || file.st_mode & 0o020 != 0 else { return }
        _ = fchownat(directory, name, geteuid() == 0 ? file.st_uid : geteuid(), file.st_gid, AT_SYMLINK_NOFOLLOW)
        fchmodat(directory, name, 0o660, 0)
    }

    private static func isNameByte(_ byte: UInt8) -> Bool {
        (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(byte) || (UInt8(ascii: "a")...UInt8(ascii: "f")).contains(byte)
    }

    private static func removeStale(in path: String, directory: Int32) {
        for name in Self.staleNames(in: path, directory: directory) { unlinkat(directory, name, 0) }
    }

    private static func staleNames(in path: String, directory: Int32) -> [String] {
        let names = (try? FileManager.default.contentsOfDirectory(atPath: path)) ?? []
        let probe = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue), 0)
        guard probe >= 0 else { return [] }
        defer { close(probe) }
        return names.filter { name in
            var info = stat()
            guard name.hasSuffix(".sock"), fstatat(directory, name, &info, AT_SYMLINK_NOFOLLOW) == 0,
                time(nil) - info.st_mtim.tv_sec > Self.staleAge
            else { return false }
            return Self.withAddress(of: name, in: directory) { connect(probe, $0, $1) } != 0 && errno == ECONNREFUSED
        }
    }

    /// Calls the body with the socket address of a file in the directory.
    private static func withAddress(
        of name: String,
        in directory: Int32,
        body: (UnsafePointer<sockaddr>, socklen_t) -> Int32
    ) -> Int32 {
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        let path = Array("/proc/self/fd/\(directory)/\(name)".utf8)
        guard path.count < MemoryLayout.size(ofValue: address.sun_path) else {
            errno = ENAMETOOLONG
            return -1
        }
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: path) }
        return withUnsafePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                body($0, socklen_t(MemoryLayout<sockaddr_un>.size))
            }
        }
    }

    private static func receive(from descriptor: Int32, _ onDatagram: (ArraySlice<UInt8>) -> Void) {
        var bytes = [UInt8](repeating: 0, count: Self.maximumLength)
        while true {
            let count = recv(descriptor, &bytes, bytes.count, 0)
            // An empty datagram is only a test of whether this socket is in use.
            if count == 0 { continue }
            guard count > 0 else { return }
            onDatagram(bytes[..<count])
        }
    }
}
