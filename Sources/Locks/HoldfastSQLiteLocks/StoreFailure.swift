// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSQLiteClient
import HoldfastSystem

/// The conversion of errors of SQLite to ``LockError``.
enum StoreFailure {
    /// Converts an error of the database to an error for the caller.
    ///
    /// - Parameters:
    ///   - error: The error.
    ///   - path: The database file.
    /// - Returns: The error for the caller.
    static func lockError(_ error: any Error, path: String) -> LockError {
        if let error = error as? LockError { return error }
        guard let error = error as? SQLiteError else {
            return LockError(.storeUnavailable, "the lock file \(path) cannot be used", underlying: error)
        }
        let (code, message) = Self.explanation(of: error, path: path)
        return LockError(code, message, underlying: error).passing(if: error.kind == .full)
    }

    private static func explanation(of error: SQLiteError, path: String) -> (LockError.Code, String) {
        switch error.kind {
        case .busy:
            return (.storeUnavailable, "another process keeps the lock file \(path) locked; try again or stop it")
        case .corrupt:
            return (
                .storeCorrupted,
                "the lock file \(path) is not a usable SQLite database; stop the processes that use it and move it away"
            )
        case .readOnly:
            return (.storeRefused, "the lock file \(path) or its directory is read-only; make both writable")
        case .full:
            return (.storeRefused, "the disk that holds the lock file \(path) is full; make room")
        case .forbidden:
            return (.storeRefused, "no permission to use the lock file \(path); check its owner and mode")
        case .cannotOpen:
            return Self.explanationOfOpening(path)
        case .outOfMemory:
            return (.storeUnavailable, "out of memory while using the lock file \(path)")
        case .schema:
            return (
                .storeCorrupted,
                "the lock file \(path) has unexpected contents (\(error.message)); move it away"
            )
        case .inputOutput:
            return (
                .storeUnavailable, "reading or writing the lock file \(path) failed; check the disk and its free space"
            )
        case .other:
            return (.storeUnavailable, "the lock file \(path) cannot be used: \(error.message)")
        }
    }

    /// Explains why SQLite could not open a file, which its own error does not tell.
    private static func explanationOfOpening(_ path: String) -> (LockError.Code, String) {
        // The check must not open the file, because closing it would drop the locks that this process has on it.
        guard access(path, R_OK | W_OK) != 0 else {
            let directory = StorePath.directory(of: path)
            if access(directory, W_OK) != 0 { return PathFailure.explanation(ofErrno: errno, path: directory) }
            return (
                .storeUnavailable,
                "the lock file \(path) or its -wal file cannot be opened; check the directory's mode and free descriptors"
            )
        }
        return PathFailure.explanation(ofErrno: errno, path: path)
    }
}
