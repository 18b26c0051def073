// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// A failed file operation, which each module turns into an error of its own.
package struct FileError: Error, Hashable {
    /// The code of a file that is not a regular one, for which the system has no error number.
    package static let notRegular: Int32 = -1

    /// The value of `errno`, or ``notRegular``.
    package let code: Int32
    private let action: String
    private let path: String

    /// Creates an error, by default that of the last system call.
    ///
    /// - Parameters:
    ///   - action: The verb of the message, such as `open`.
    ///   - path: The file.
    ///   - code: The value of `errno`.
    package init(to action: String, path: String, code: Int32 = errno) {
        (self.code, self.action, self.path) = (code, action, path)
    }

    /// The system's description of the code, such as `Permission denied`.
    package var reason: String { String(cString: strerror(self.code)) }

    /// A sentence such as `cannot open /etc/shadow: Permission denied`.
    package var message: String {
        switch self.code {
        case Self.notRegular: "\(self.path) is not a regular file"
        case ELOOP: "cannot \(self.action) \(self.path): it is a symbolic link"
        default: "cannot \(self.action) \(self.path): \(self.reason)"
        }
    }

    /// The same error with another verb in its message.
    package func reworded(to action: String) -> FileError { FileError(to: action, path: self.path, code: self.code) }
}

extension LockError {
    /// Creates a `storeRefused` error if somebody has to correct the cause, and a `storeUnavailable` error otherwise.
    package init(_ error: FileError) {
        let refusals = [
            EACCES, EPERM, EROFS, ELOOP, ENOSPC, EDQUOT, EISDIR, ENOENT, ENOTDIR, EFBIG, FileError.notRegular,
        ]
        self.init(refusals.contains(error.code) ? .storeRefused : .storeUnavailable, error.message)
    }
}
