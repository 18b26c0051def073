// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSQLiteClient
import HoldfastTiers

/// The cause of an error when the file system has no room.
struct DiskFull: Error {}

extension CacheError {
    /// Whether the file system has no room.
    var isDiskFull: Bool {
        guard let error = self.underlying as? SQLiteError else { return self.underlying is DiskFull }
        // SQLITE_IOERR_SHMSIZE: the index of the log cannot grow.
        return error.kind == .full || error.extendedCode == 4874
    }
}

/// The conversion of errors of the file system and of SQLite to errors of a cache.
enum FileCacheFailure {
    /// Returns the error to throw to the caller.
    ///
    /// - Parameters:
    ///   - error: The error.
    ///   - path: The database file.
    /// - Returns: The error for the caller.
    static func error(_ error: any Error, path: String) -> CacheError {
        if let error = error as? CacheError { return error }
        if let error = error as? LockError {
            return CacheError(error.code == .storeUnavailable ? .tierUnavailable : .tierRefused, error.message)
        }
        guard let error = error as? SQLiteError else {
            return CacheError(.tierUnavailable, "the cache file \(path) cannot be used", underlying: error)
        }
        let (code, reason): (CacheError.Code, String) =
            switch error.kind {
            case .busy: (.tierUnavailable, "another process keeps it locked")
            case .full: (.tierUnavailable, "the disk is full; make room, or lower maximumSize")
            case .readOnly, .forbidden, .cannotOpen:
                (.tierRefused, "it cannot be opened for writing; check its owner and mode")
            case .corrupt, .schema:
                (.tierRefused, "\(error.message); delete the directory of the cache, which is created anew")
            case .outOfMemory, .inputOutput, .other: (.tierUnavailable, error.message)
            }
        return CacheError(code, "the cache file \(path) cannot be used: \(reason)", underlying: error)
    }
}
