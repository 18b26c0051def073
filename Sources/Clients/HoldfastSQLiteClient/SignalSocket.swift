// SPDX-License-Identifier: Apache-2.0

import Dispatch
package import HoldfastCore
import HoldfastSystem
import Synchronization

/// A Unix datagram socket through which the processes that share a database wake each other.
///
/// The sockets are in a directory beside the database. Sending never blocks. A datagram is dropped if the receiver's
/// buffer is full, so receivers must also poll the database.
package final class SignalSocket: Sendable {
    /// The suffix of the directory's name.
    package static let suffix = "-signals"
    /// The maximum length of a datagram in bytes, which fits into the smallest socket buffer.
    package static let maximumLength = 1600
    /// The age in seconds at which an unused socket file can be removed.
    ///
    /// A younger file can belong to a process that is about to use it.
    private static let staleAge = 10

    private let directory: SocketDirectory
    private let sender: Int32
    private let source: Mutex<any DispatchSourceRead>
    private let name: String

    /// Creates the directory and the socket, and removes sockets of ended processes.
    ///
    /// - Parameters:
    ///   - database: The database file.
    ///   - name: The name of the socket, in hexadecimal digits.
    ///   - host: The system.
    ///   - onDatagram: The function that receives each datagram, on a queue of its own.
    /// - Throws: `LockError` if the socket cannot be created.
    package init(
        database: String,
        name: String,
        host: HostSystem,
        onDatagram: @escaping @Sendable (ArraySlice<UInt8>) -> Void
    ) throws(LockError) {
        let path = database + Self.suffix
        mkdir(path, 0o700)
        guard let directory = SocketDirectory(path, usesProc: host.usesProc) else {
            throw PathFailure.error(errno, path: path)
        }
        StorePath.letIn(directory.descriptor, like: database)
        guard Self.isTrusted(directory.descriptor, beside: database) else {
            throw LockError(.storeRefused, "\(path) belongs to another user; remove it or choose another lock file")
        }
        for stale in Self.staleNames(in: directory) { unlinkat(directory.descriptor, stale, 0) }
        let (receiver, sender) = (SystemSocket.make(.unixDatagram), SystemSocket.make(.unixDatagram))
        let file = name + ".sock"
        unlinkat(directory.descriptor, file, 0)
        guard receiver >= 0, sender >= 0, directory.withAddress(of: file, call: { bind(receiver, $0, $1) }) == 0 else {
            let reason = errno
            for descriptor in [receiver, sender] where descriptor >= 0 { close(descriptor) }
            throw PathFailure.error(reason, path: path)
        }
        Self.letIn(file, in: directory.descriptor, like: database)
        self.directory = directory
        self.sender = sender
        self.name = name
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
        unlinkat(self.directory.descriptor, self.name + ".sock", 0)
        close(self.sender)
    }

    /// Sends a datagram to the socket with a name.
    ///
    /// - Returns: Whether the socket is in use, even if its buffer is full.
    @discardableResult
    package func send(_ datagram: [UInt8], to channel: String) -> Bool {
        // The name comes from the file. The check keeps the path inside the directory.
        guard !channel.isEmpty, channel.utf8.allSatisfy({ Self.isNameByte($0) }) else { return false }
        let count = self.directory.withAddress(of: channel + ".sock") { address, length in
            Int32(sendto(self.sender, datagram, datagram.count, SystemSocket.sendFlags, address, length))
        }
        // A full buffer is EAGAIN on Linux and ENOBUFS on macOS.
        return count >= 0 || errno == EAGAIN || errno == ENOBUFS
    }

    /// The names of all sockets, including those whose processes have just ended.
    package var channels: [String] {
        self.directory.names.filter { $0.hasSuffix(".sock") }.map { String($0.dropLast(".sock".count)) }
    }

    /// Whether datagrams reach this socket: nobody has deleted its file.
    package var isReachable: Bool { self.reaches(self.name) }

    /// Returns whether the socket with a name is in use.
    ///
    /// Receivers ignore the empty datagram that this sends.
    package func reaches(_ channel: String) -> Bool { self.send([], to: channel) }

    /// Returns the names of the socket files beside a database that no process uses any more.
    package static func stale(beside database: String, host: HostSystem) -> [String] {
        SocketDirectory(database + Self.suffix, usesProc: host.usesProc).map(Self.staleNames) ?? []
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

    private static func staleNames(in directory: SocketDirectory) -> [String] {
        let probe = SystemSocket.make(.unixDatagram)
        guard probe >= 0 else { return [] }
        defer { close(probe) }
        return directory.names.filter { name in
            var info = stat()
            guard name.hasSuffix(".sock"), fstatat(directory.descriptor, name, &info, AT_SYMLINK_NOFOLLOW) == 0,
                time(nil) - info.modified.tv_sec > Self.staleAge
            else { return false }
            return directory.withAddress(of: name) { connect(probe, $0, $1) } != 0 && errno == ECONNREFUSED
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
