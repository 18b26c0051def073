// SPDX-License-Identifier: Apache-2.0

import Dispatch
import HoldfastSystem
import Synchronization

/// Records who did what, in a file in which later changes show.
///
/// ```swift
/// let audit = try await AuditLog(path: "/var/log/holdfast/audit.log")
/// audit.record(AuditEntry(.revoke, by: AuditActor(name: "ci", address: "10.0.1.9"), on: "nightly"))
/// await audit.run()      // writes until the task is cancelled
/// ```
///
/// Each entry contains the hash of the one before, and is signed if the log has a key. `holdfast audit verify` and
/// `AuditVerification` find entries that were changed, removed or added.
///
/// ``record(_:)`` does not wait for the file. When it cannot be written, entries wait in memory, and are dropped when
/// there are too many; the log then records how many. ``recordDurably(_:)`` waits, and throws if its entry is not on the
/// disk. The file is written on a thread of its own.
///
/// - Up to 10,000 entries wait by default, and a quarter of the queue is reserved for changes.
/// - The file has mode 0600. A full one gets a name such as `audit.log.20260131T140307Z`, and the chain goes on in a
///   new file with the same owner, group and mode. If `logrotate` moves the file, a new one begins within 5 s; use
///   `delaycompress`.
/// - One process writes a file. A second one is refused.
/// - An incomplete last line after a crash is removed, and `log.repaired` notes it. In a file with `chattr +a` it
///   stays.
public final class AuditLog: Sendable {
    /// The time after which a failed write is tried again.
    static let retryInterval: Duration = .seconds(5)
    /// How long a caller waits for the disk.
    static let writeTimeout: Duration = .seconds(10)

    private struct State {
        var queue: AuditQueue
        var problem: String?
        /// Starts a write; `nil` while the log does not run.
        var wake: AsyncStream<Void>.Continuation?

        var status: AuditLogStatus { AuditLogStatus(problem: self.problem, dropped: self.queue.dropped) }
    }

    /// The file.
    public let path: String
    private let configuration: AuditLogConfiguration
    private let state: Mutex<State>
    private let renewals = Atomic<Int>(0)
    private let thread = DispatchQueue(label: "holdfast.audit")
    /// Used on the dispatch queue only, so that no thread waits for it.
    private let writer: Mutex<AuditWriter>

    /// Opens the file, or creates it with mode 0600.
    ///
    /// - Parameters:
    ///   - path: The file. Its directory must exist.
    ///   - configuration: The settings.
    /// - Throws: ``AuditError`` if another process writes the file, or if it cannot be opened or is another kind of file.
    public convenience init(
        path: String,
        configuration: AuditLogConfiguration = AuditLogConfiguration()
    ) async throws(AuditError) {
        try await self.init(path: path, configuration: configuration, write: FileSizeLimit.write)
    }

    /// Opens a file that is written with a function of a test.
    init(
        path: String,
        configuration: AuditLogConfiguration,
        write: @escaping AuditFile.Write
    ) async throws(AuditError) {
        self.path = path
        self.configuration = configuration
        self.state = Mutex(State(queue: AuditQueue(capacity: configuration.capacity)))
        self.writer = Mutex(AuditWriter(path: path, configuration: configuration, write: write))
        try await self.onThread { writer in
            Result { () throws(AuditError) in _ = try writer.open() }
        }.get()
    }

    // MARK: - Recording

    /// Records an entry, unless its kind is not selected.
    ///
    /// It never waits. An entry is dropped and counted if too many others wait for the disk.
    ///
    /// - Parameter entry: The entry.
    public func record(_ entry: AuditEntry) {
        guard self.configuration.kinds.contains(entry.action.kind) else { return }
        let entry = entry.limited
        let wake = self.state.withLock { state in
            // After an error, only the next try at an interval writes again.
            state.queue.add(entry) && state.problem == nil ? state.wake : nil
        }
        wake?.yield()
    }

    /// Records an entry unless its kind is not selected, and returns when it is on the disk.
    ///
    /// Call it before a change that must not stay unrecorded. An entry for which it throws can still be written later.
    ///
    /// - Parameter entry: The entry.
    /// - Throws: ``AuditError`` if the file cannot be written, or not within 10 s. After a failed write, it throws at once
    ///   until ``run()`` has written the file again, which it tries every 5 s.
    public func recordDurably(_ entry: AuditEntry) async throws(AuditError) {
        try await self.recordDurably(entry, clock: ContinuousClock())
    }

    /// Waits with a clock of its own, for tests.
    func recordDurably(_ entry: AuditEntry, clock: some Clock<Duration>) async throws(AuditError) {
        guard !self.configuration.allowsUnrecordedChanges else { return self.record(entry) }
        guard self.configuration.kinds.contains(entry.action.kind) else { return }
        let entry = entry.limited
        let refusal = self.state.withLock { state -> String? in
            if let problem = state.problem { return problem }
            guard state.queue.hasRoom(for: entry.action.kind) else { return "too many entries wait for \(self.path)" }
            _ = state.queue.add(entry)
            return nil
        }
        if let refusal { throw AuditError(refusal) }
        if let problem = await self.flush(clock: clock) { throw AuditError(problem) }
    }

    /// Counts renewals of leases, which are not recorded one by one.
    ///
    /// - Parameter count: The number of renewals.
    public func countRenewals(_ count: Int = 1) { self.renewals.wrappingAdd(count, ordering: .relaxed) }

    /// Whether entries reach the file.
    public var status: AuditLogStatus { self.state.withLock { $0.status } }

    // MARK: - Writing

    /// Writes until the task is cancelled, then writes what waits and closes the file.
    ///
    /// Stop it after everything that records entries. A second call returns at once while the first one runs.
    public func run() async { await self.run(clock: ContinuousClock()) }

    /// Begins a new file without waiting for the next write, if the file was moved away.
    package func reopen() { self.state.withLock { $0.wake }?.yield() }

    /// Writes with a clock of its own, for tests.
    func run<C: Clock>(clock: C) async where C.Duration == Duration {
        let (wakes, wake) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        let isFirst = self.state.withLock { state in
            guard state.wake == nil else { return false }
            state.wake = wake
            return true
        }
        guard isFirst else { return }
        await withTaskGroup(of: Void.self) { group in
            group.addTask {
                repeat { wake.yield() } while (try? await clock.sleep(for: Self.retryInterval)) != nil
            }
            var lastHead = clock.now
            for await _ in wakes {
                let isHeadDue = lastHead.duration(to: clock.now) >= self.configuration.headInterval
                if isHeadDue { lastHead = clock.now }
                await self.write(isHeadDue ? .head : nil)
            }
            group.cancelAll()
        }
        await self.write(.closed)
        self.state.withLock { $0.wake = nil }
    }

    /// Writes what waits.
    ///
    /// - Parameter action: An action of the log itself that comes last; after ``AuditAction/closed`` the file is closed.
    private func write(_ action: AuditAction?) async {
        await self.onThread { writer in
            var last = action.map { AuditEntry($0, by: nil) }
            last?.details["renewals"] = "\(self.renewals.exchange(0, ordering: .relaxed))"
            self.writeQueue(followedBy: last, with: &writer, isAwaited: false)
        }
    }

    /// Waits until the entries of the queue are on the disk, and returns why they are not.
    private func flush(clock: some Clock<Duration>) async -> String? {
        let (statuses, continuation) = AsyncStream.makeStream(of: AuditLogStatus.self)
        self.thread.async {
            // A write that has failed meanwhile may have had the entries, and a second flush would not report its error.
            if self.status.problem == nil {
                self.writer.withLock { self.writeQueue(followedBy: nil, with: &$0, isAwaited: true) }
            }
            continuation.yield(self.status)
        }
        return await withTaskGroup(of: Void.self) { group in
            group.addTask {
                try? await clock.sleep(for: Self.writeTimeout)
                continuation.finish()
            }
            defer { group.cancelAll() }
            for await status in statuses { return status.problem }
            return "\(self.path) was not written in time"
        }
    }

    /// Writes the queue, and reports a problem that begins or ends.
    ///
    /// Only the thread of the log takes entries from the queue, so that they keep their order.
    private func writeQueue(followedBy last: AuditEntry?, with writer: inout AuditWriter, isAwaited: Bool) {
        var entries = self.state.withLock { $0.queue.take() }
        if let last { entries.append(last) }
        let result = Result { () throws(AuditError) in try writer.write(entries, isAwaited: isAwaited) }
        if last?.action == .closed { writer.close() }
        self.report(result, remaining: writer.backlog.count)
    }

    private func report(_ result: Result<Void, AuditError>, remaining: Int) {
        var problem: String?
        if case .failure(let error) = result { problem = error.description }
        let change = self.state.withLock { state -> AuditLogStatus? in
            state.queue.finish(remaining: remaining)
            let isChanged = (state.problem == nil) != (problem == nil)
            state.problem = problem
            return isChanged ? state.status : nil
        }
        if let change { self.configuration.onStatusChange(change) }
    }

    /// Calls a function with the writer on a thread that may block.
    private func onThread<Value: Sendable>(
        _ body: @escaping @Sendable (_ writer: inout AuditWriter) -> Value
    ) async -> Value {
        await withCheckedContinuation { continuation in
            self.thread.async { continuation.resume(returning: self.writer.withLock { body(&$0) }) }
        }
    }
}
