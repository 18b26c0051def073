// SPDX-License-Identifier: Apache-2.0

import Dispatch
import HoldfastCore
import HoldfastSystem
import Synchronization

/// Records slow operations of stores and caches in a file, which `holdfast slow` shows.
///
/// ```swift
/// let slow = try SlowOperationLog(store: "redis")
/// let locks = try LockService(store: store, observer: slow)
/// let caches = try CacheService(tier: tier, locks: locks, observer: slow)
/// ```
///
/// Several processes can use one file. When the file has ``maximumSize`` bytes, it replaces the file with the same name
/// and `.old`, and a new one begins. The file is written on a queue of the log. During an outage, when every call is
/// slow, operations are left out rather than kept in memory.
public final class SlowOperationLog: StoreCallObserver {
    /// The size at which a new file begins, in bytes.
    public static let maximumSize = 1 << 20
    /// The number of operations that may wait to be written.
    private static let maximumWaiting = 200
    /// The maximum length of a recorded error message.
    private static let maximumErrorLength = 500

    /// The file.
    public let path: String
    /// The shortest duration that is recorded.
    public let threshold: Duration
    private let store: String
    private let process: String
    private let queue = DispatchQueue(label: "holdfast.slow-operations")
    private let waiting = Mutex<[SlowOperation]>([])

    /// Creates a log.
    ///
    /// - Parameters:
    ///   - path: The file, or `nil` for `~/.local/state/holdfast/slow.log`. Missing directories are created.
    ///   - threshold: The shortest duration that is recorded. The default is 100 ms.
    ///   - store: The name of the store, as in `service.capabilities.name`.
    /// - Throws: ``LockError`` with code ``LockError/Code/invalidArgument`` if there is no path and `HOME` is not set,
    ///   or if the file cannot be written.
    public init(path: String? = nil, threshold: Duration = .milliseconds(100), store: String) throws(LockError) {
        guard let path = path ?? Self.defaultPath else {
            throw LockError(.invalidArgument, "HOME is not set, so the log of slow operations needs a path")
        }
        self.path = path
        self.threshold = threshold
        self.store = store
        self.process = ProcessIdentity.current(instance: 0).name
        do { try self.append(Data()) } catch {
            throw LockError(.invalidArgument, "the log of slow operations cannot be written: \(error)")
        }
    }

    /// `~/.local/state/holdfast/slow.log`; `nil` if `HOME` is not an absolute path.
    package static var defaultPath: String? {
        guard let home = ProcessInfo.processInfo.environment["HOME"], home.hasPrefix("/") else { return nil }
        return "\(home)/.local/state/holdfast/slow.log"
    }

    /// The path of the file that the present one has replaced.
    package static func old(_ path: String) -> String { "\(path).old" }

    /// Ignores events, which say nothing about slow calls.
    ///
    /// - Parameter event: The event.
    public func observe(_ event: LockEvent) {}

    /// Records a slow call of the store.
    ///
    /// - Parameter call: The call.
    public func observe(_ call: StoreCall) {
        self.record(
            call.operation.rawValue,
            of: self.store,
            name: call.resource?.nameInLogs,
            duration: call.duration,
            error: call.error
        )
    }

    /// Records an operation if it was slow.
    ///
    /// - Parameters:
    ///   - operation: The operation.
    ///   - target: What was called.
    ///   - name: The lock.
    ///   - duration: The duration.
    ///   - error: The error, if it failed.
    package func record(
        _ operation: String,
        of target: String,
        name: String? = nil,
        duration: Duration,
        error: (any Error)? = nil
    ) {
        guard duration >= self.threshold else { return }
        let slow = SlowOperation(
            time: Date(timeIntervalSince1970: WallClock.sinceEpoch.inSeconds),
            seconds: duration.inSeconds,
            target: target,
            operation: operation,
            name: name,
            process: self.process,
            error: error.map { String(ErrorText.forLog($0).prefix(Self.maximumErrorLength)) }
        )
        let isFirst = self.waiting.withLock { waiting in
            guard waiting.count < Self.maximumWaiting else { return false }
            waiting.append(slow)
            return waiting.count == 1
        }
        if isFirst { self.queue.async { self.write() } }
    }

    /// Writes the operations that wait.
    ///
    /// There is nobody to tell if the file cannot be written any more; the operations are dropped then.
    private func write() {
        let operations = self.waiting.withLock { waiting in
            defer { waiting = [] }
            return waiting
        }
        let lines = operations.compactMap { try? $0.line() }.reduce(Data(), +)
        try? self.append(lines)
    }

    private func append(_ lines: Data) throws(FileError) {
        for slash in self.path.indices.dropFirst() where self.path[slash] == "/" {
            let directory = String(self.path[..<slash])
            FileOwnership(for: directory)?.create(directory, isDirectory: true)
            mkdir(directory, 0o700)
        }
        let flags = O_WRONLY | O_APPEND | O_CREAT
        let ownership = FileOwnership(for: self.path)
        ownership?.create(self.path)
        var file = try FileDescriptor(opening: self.path, flags: flags)
        // The lock of the file keeps two processes from replacing it one after the other.
        try? file.lock()
        if let size = try? file.status().st_size, size >= Self.maximumSize, file.isStill(at: self.path) {
            rename(self.path, Self.old(self.path))
            ownership?.create(self.path)
            file = try FileDescriptor(opening: self.path, flags: flags)
        }
        try file.write(lines)
    }

    /// Waits until all recorded operations are written.
    package func flush() async {
        await withCheckedContinuation { continuation in self.queue.async { continuation.resume() } }
    }
}
