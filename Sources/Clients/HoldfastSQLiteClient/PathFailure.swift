// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import HoldfastSystem

/// The conversion of errors of system calls on a database file to `LockError`.
package enum PathFailure {
    /// Explains a failed system call on the file or its directory.
    package static func explanation(ofErrno reason: Int32, path: String) -> (LockError.Code, String) {
        switch reason {
        case EMFILE, ENFILE:
            return (
                .storeUnavailable, "no file descriptor is free for the lock file \(path); raise the limit (ulimit -n)"
            )
        case ELOOP:
            return (
                .storeRefused, "the lock file \(path) is a symbolic link, which is not followed; name the file itself"
            )
        case EACCES, EPERM:
            return (
                .storeRefused, "no permission to use \(path); check the owner and mode of the file and its directory"
            )
        case EROFS:
            return (.storeRefused, "\(path) is on a read-only file system; choose another path")
        case ENOSPC, EDQUOT:
            return (.storeRefused, "the disk that holds \(path) is full; make room")
        case EINTR, EAGAIN, EBUSY, ENOMEM, EIO:
            return (.storeUnavailable, "\(path) cannot be opened: \(String(cString: strerror(reason)))")
        default:
            return (
                .storeRefused, "\(path) cannot be used: \(String(cString: strerror(reason))); choose another path"
            )
        }
    }

    /// Returns the error for a failed system call.
    package static func error(_ reason: Int32, path: String) -> LockError {
        let (code, message) = Self.explanation(ofErrno: reason, path: path)
        return LockError(code, message)
    }
}
