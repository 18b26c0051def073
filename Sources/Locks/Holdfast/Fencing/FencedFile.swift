// SPDX-License-Identifier: Apache-2.0

import Dispatch
public import HoldfastCore
public import HoldfastSystem

/// A file whose writes are protected by fencing tokens.
///
/// The highest token is stored in the same file. All processes of a machine can write to the file. Each write locks
/// `PATH.lock` with `flock(2)`, compares the tokens, writes and flushes a new file, renames it to `PATH`, and flushes
/// the directory. After a crash or power failure at any step, the file contains either the complete old value or the
/// complete new one. The next write removes the remains of an unfinished one. Files are created with mode 0600, a
/// write keeps the owner, group and mode as far as its user may, and symbolic links are not followed.
///
/// The file starts with the line `holdfast-fenced 1 TOKEN LENGTH`, followed by the value. A file with any other
/// content, or a truncated one, causes an error and is never overwritten, because its token is unknown.
///
/// Do not use network file systems, where `flock` and `rename` have weaker guarantees. File operations run on a queue
/// of their own and never block Swift's concurrency pool. A write waits at most ten seconds for a write of another
/// process, which may be stopped. Cancelling the task ends this wait, but does not interrupt a write that has started.
///
/// A value has up to 1 GiB, and the directory of the file must exist.
public final class FencedFile: FencedStore {
    /// The steps of a write in order.
    ///
    /// The file must survive a crash after each of them.
    package enum Step: String, Sendable, CaseIterable {
        /// The lock is held, and the token was accepted.
        case checked
        /// Half of the new file is written.
        case torn
        /// The new file is written.
        case written
        /// The new file is flushed.
        case flushed
        /// The new file has replaced the old one.
        case renamed
    }

    /// The largest value in bytes.
    ///
    /// Values are read and written as a whole.
    public static let maximumSize = 1 << 30

    /// The path of the file.
    public let path: String
    private let queue = DispatchQueue(label: "holdfast.fenced-file")
    private let interrupt: @Sendable (Step) throws -> Void

    /// Creates a fenced file.
    ///
    /// The file system is not accessed yet.
    ///
    /// - Parameter path: The path. The directory must exist and should be writable only by this user.
    public convenience init(path: String) { self.init(path: path, interrupt: { _ in }) }

    /// Creates a fenced file whose writes stop, as in a crash, where `interrupt` throws an error.
    package init(path: String, interrupt: @escaping @Sendable (Step) throws -> Void) {
        self.path = path
        self.interrupt = interrupt
    }

    /// Writes a value unless a higher token was accepted before.
    ///
    /// - Parameters:
    ///   - value: The new value.
    ///   - token: The fencing token of the writer's grant.
    /// - Throws: `LockError` with code `fenced` when a higher token was accepted before, with code `storeCorrupted`
    ///   when the file has other content, or with code `storeRefused` or `storeUnavailable` when a file operation fails
    ///   or another process does not finish its write; `CancellationError` when the task was cancelled while waiting
    ///   for another process. In all these cases the old value is unchanged, except when the last step, flushing the
    ///   directory, failed.
    @concurrent
    public func write(_ value: Data, fencedBy token: FencingToken) async throws {
        guard value.count <= Self.maximumSize else {
            throw LockError(.invalidArgument, "a value of \(value.count) bytes; the limit is \(Self.maximumSize)")
        }
        try await self.whileLocked { stored in
            var fence = Fence(highest: stored.token)
            try fence.admit(token)
            try self.replace(with: Fenced(value: value, token: token))
        }
    }

    /// Reads the value, and rejects reads and writes with lower tokens from then on.
    ///
    /// The first read with a new token costs as much as a write, because it replaces the file. It creates the file if
    /// there is none.
    ///
    /// - Parameter token: The fencing token of the reader's grant.
    /// - Returns: The value, or `nil` when nothing was written yet.
    /// - Throws: The errors of ``write(_:fencedBy:)``. The value is unchanged in all cases.
    @concurrent
    public func read(fencedBy token: FencingToken) async throws -> Data? {
        try await self.whileLocked { stored in
            var fence = Fence(highest: stored.token)
            try fence.admitRead(token)
            if token > stored.token { try self.replace(with: Fenced(value: stored.value, token: token)) }
            return stored.value
        }
    }

    /// Waits for the lock of the file, and passes the content of the file to blocking work.
    private func whileLocked<Outcome: Sendable>(
        _ work: @escaping @Sendable (Fenced<Data?>) throws -> Outcome
    ) async throws -> Outcome {
        let end = ContinuousClock.now.advanced(by: Self.lockTimeout)
        while true {
            if let outcome = try await self.onQueue({ try self.ifUnlocked(work) }) { return outcome }
            guard ContinuousClock.now < end else {
                throw LockError(
                    .storeUnavailable,
                    "another process has been writing \(self.path) for \(Self.lockTimeout.brief); it may be suspended"
                )
            }
            try await Task.sleep(for: Self.pause)
        }
    }

    /// How long to wait for a write of another process.
    ///
    /// A write takes milliseconds, so a process that takes longer has stopped.
    private static let lockTimeout: Duration = .seconds(10)
    /// The pause between two attempts.
    private static let pause: Duration = .microseconds(500)

    /// Reads the value and the highest token accepted so far.
    ///
    /// The file is not locked, because it is replaced atomically.
    ///
    /// - Returns: The value and its token, or `nil` when nothing was written yet.
    /// - Throws: `LockError` with code `storeCorrupted` when the file has other content, or with code `storeRefused`
    ///   or `storeUnavailable` when it cannot be read.
    @concurrent
    public func read() async throws -> Fenced<Data>? {
        let stored = try await self.onQueue { try self.readNow() }
        return stored.value.map { Fenced(value: $0, token: stored.token) }
    }

    /// Runs blocking work on the queue of the file, and turns its `FileError` into a ``LockError``.
    private func onQueue<Value: Sendable>(_ work: @escaping @Sendable () throws -> Value) async throws -> Value {
        do {
            return try await withCheckedThrowingContinuation { continuation in
                self.queue.async { continuation.resume(with: Result(catching: work)) }
            }
        } catch let error as FileError {
            throw LockError(error)
        }
    }

    /// - Returns: The result of the work, which runs under the lock; `nil` when another process is writing.
    private func ifUnlocked<Outcome>(_ work: (Fenced<Data?>) throws -> Outcome) throws -> Outcome? {
        FileOwnership(for: self.path)?.create(self.path + ".lock")
        let lock = try FileDescriptor(opening: self.path + ".lock", flags: O_RDWR | O_CREAT)
        guard try lock.tryLock() else { return nil }
        defer { lock.unlock() }
        // If the lock file was removed meanwhile, another file is the lock now.
        guard lock.isStill(at: self.path + ".lock") else { return nil }
        return try work(try self.readNow())
    }

    /// Writes a new file, flushes it and renames it.
    ///
    /// The lock must be held.
    private func replace(with content: Fenced<Data?>) throws {
        try self.interrupt(.checked)
        let bytes = FencedFileFormat.bytes(of: content)
        let draft = self.path + ".new"
        // Remove the remains of a write that crashed. No other process can be writing while the lock is held.
        unlink(draft)
        let replacement = try FileReplacement(of: self.path, draft: draft)
        FileOwnership(for: self.path)?.give(to: replacement.file.rawValue)
        try replacement.file.write(bytes.prefix(bytes.count / 2))
        try self.interrupt(.torn)
        try replacement.file.write(bytes.dropFirst(bytes.count / 2))
        try self.interrupt(.written)
        try replacement.file.flush()
        try self.interrupt(.flushed)
        try replacement.commit()
        try self.interrupt(.renamed)
        try FileReplacement.flushDirectory(of: self.path)
    }

    private func readNow() throws -> Fenced<Data?> {
        guard let file = try FileDescriptor(ifExists: self.path, flags: O_RDONLY | O_NONBLOCK) else {
            return Fenced(value: nil, token: .zero)
        }
        let bytes = try file.readAll(limit: Self.maximumSize + FencedFileFormat.maximumHeader)
        guard let fenced = FencedFileFormat.fenced(bytes) else {
            throw LockError(
                .storeCorrupted,
                "\(self.path) is not a complete fenced file, so its token is unknown; restore it or remove it"
            )
        }
        return fenced
    }
}
