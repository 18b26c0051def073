// SPDX-License-Identifier: Apache-2.0

/// An open directory of Unix sockets, whose path can be longer than a socket address.
///
/// With `/proc`, an address leads through `/proc/self/fd`. Without it, the address is the socket's own path if that fits,
/// and otherwise leads through a symbolic link in `/tmp` that exists for one call. All three reach the same socket.
package final class SocketDirectory: Sendable {
    /// The file descriptor of the directory.
    package let descriptor: Int32
    private let path: String
    private let usesProc: Bool

    /// Opens the directory at an absolute path, unless it is a symbolic link; sets `errno` if it returns `nil`.
    package init?(_ path: String, usesProc: Bool) {
        let descriptor = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
        guard descriptor >= 0 else { return nil }
        (self.descriptor, self.path, self.usesProc) = (descriptor, path, usesProc)
    }

    deinit { close(self.descriptor) }

    /// The names of the files in the directory.
    package var names: [String] { DirectoryListing.names(in: ".", at: self.descriptor) }

    /// Makes a call with the address of a socket in the directory; returns -1 and sets `errno` if there is no address.
    package func withAddress(of name: String, call: SystemSocket.AddressCall) -> Int32 {
        if self.usesProc {
            return SystemSocket.withAddress(ofPath: "/proc/self/fd/\(self.descriptor)/\(name)", call: call)
        }
        // Another directory at the path can belong to another user.
        guard self.isStillAtPath else {
            errno = ENOENT
            return -1
        }
        let path = "\(self.path)/\(name)"
        if path.utf8.count <= SystemSocket.maximumPathLength {
            return SystemSocket.withAddress(ofPath: path, call: call)
        }
        // No other user can guess the name, and the sticky bit of /tmp keeps them from replacing the link.
        let link = "/tmp/holdfast-link-\(String(UInt64.random(in: 0...UInt64.max), radix: 16))"
        guard symlink(self.path, link) == 0 else { return -1 }
        defer {
            let reason = errno
            unlink(link)
            errno = reason
        }
        return SystemSocket.withAddress(ofPath: "\(link)/\(name)", call: call)
    }

    private var isStillAtPath: Bool {
        var (own, found) = (stat(), stat())
        guard fstat(self.descriptor, &own) == 0, lstat(self.path, &found) == 0 else { return false }
        return own.st_dev == found.st_dev && own.st_ino == found.st_ino
    }
}
