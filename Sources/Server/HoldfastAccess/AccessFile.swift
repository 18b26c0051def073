// SPDX-License-Identifier: Apache-2.0

import Dispatch
import Synchronization

/// The file of a policy, which is read again when it has changed.
///
/// ```swift
/// let file = try AccessFile("/etc/holdfast/access.json") { event in logger.notice("access: \(event)") }
/// let policy = file.policy()    // for each request
/// ```
///
/// The file is looked at once a second at most, by the request that comes then. A file without a change is not read. A
/// new file that is broken changes nothing: the former policy stays until the file is correct.
public final class AccessFile: Sendable {
    /// Something that happened to the file.
    public enum Event: Sendable, Hashable, CustomStringConvertible {
        /// The server uses a new policy.
        case changed
        /// The file has a problem, and the server goes on with the former policy.
        case refused(AccessPolicyError)

        /// One sentence for the log.
        public var description: String {
            switch self {
            case .changed: "the new policy is in use"
            case .refused(let error): "the former policy stays in use: \(error)"
            }
        }
    }

    /// Returns why a server cannot use a policy; `nil` if it can.
    package typealias Check = @Sendable (AccessPolicy) -> String?

    private struct State {
        var policy: AccessPolicy
        /// The stamp of the file, unless a further change could leave it as it is.
        var stamp: FileStamp?
        /// What the file contained; `nil` if it could not be read.
        var bytes: [UInt8]?
        /// Why the file could not be read, which is reported once.
        var failure: AccessPolicyError?
        var nextCheck: ContinuousClock.Instant
        /// Grows with each replacement, so that a slow read of the former file cannot undo a later one.
        var generation = 0

        init(_ content: PolicyStorage.Content, from path: String, check: Check) throws(AccessPolicyError) {
            self.policy = try AccessPolicy(bytes: content.bytes, source: path)
            if let problem = check(self.policy) { throw AccessPolicyError(problem, source: path) }
            self.stamp = content.stamp.isFinal ? content.stamp : nil
            self.bytes = content.bytes
            self.nextCheck = .now + AccessFile.interval
        }

        /// Uses what was read, unless it is broken or the same as before.
        mutating func take(_ content: PolicyStorage.Content, from file: AccessFile) -> Event? {
            self.failure = nil
            self.stamp = content.stamp.isFinal ? content.stamp : nil
            guard content.bytes != self.bytes else { return nil }
            self.bytes = content.bytes
            do throws(AccessPolicyError) {
                self.policy = try State(content, from: file.path, check: file.check).policy
                return .changed
            } catch {
                return .refused(error)
            }
        }

        /// Keeps the former policy, because the file cannot be read.
        mutating func take(_ failure: AccessPolicyError) -> Event? {
            defer { (self.failure, self.stamp, self.bytes) = (failure, nil, nil) }
            return failure == self.failure ? nil : .refused(failure)
        }
    }

    /// The time between two looks at the file.
    static let interval: Duration = .seconds(1)

    /// How long a change waits for those of others.
    private static let changeTimeout: Duration = .seconds(5)

    /// The file.
    public let path: String
    private let check: Check
    private let report: @Sendable (Event) -> Void
    private let state: Mutex<State>
    /// Makes the changes, which wait for the disk.
    private let thread = DispatchQueue(label: "holdfast.access")

    /// Reads a policy.
    ///
    /// - Parameters:
    ///   - path: The file.
    ///   - report: Is called when a changed file was read or refused, once for each change.
    /// - Throws: ``AccessPolicyError`` with the file, the line, and the cause.
    public convenience init(
        _ path: String,
        report: @escaping @Sendable (Event) -> Void = { _ in }
    ) throws(AccessPolicyError) {
        try self.init(path, check: { _ in nil }, report: report)
    }

    /// Reads a policy, which counts as broken, now and after each change, if `check` finds a problem.
    package init(
        _ path: String,
        check: @escaping Check,
        report: @escaping @Sendable (Event) -> Void
    ) throws(AccessPolicyError) {
        self.path = path
        self.check = check
        self.report = report
        self.state = Mutex(try State(PolicyStorage.read(path), from: path, check: check))
    }

    /// Reads the file now, whether it looks changed or not.
    ///
    /// - Throws: ``AccessPolicyError``; the former policy then stays in use.
    package func reload() throws(AccessPolicyError) {
        var state = try State(PolicyStorage.read(self.path), from: self.path, check: self.check)
        self.state.withLock {
            state.generation = $0.generation + 1
            $0 = state
        }
    }

    /// Whether this process can change the file.
    package var isWritable: Bool { PolicyStorage.isWritable(self.path) }

    /// Changes the file as `holdfast tokens` does, and uses the new policy at once.
    ///
    /// - Parameter change: Returns the new policy. While it runs, no command or server changes the file, and
    ///   ``policy(at:)`` returns what the file contains.
    /// - Throws: The error of `change`, or ``AccessPolicyError`` if the file is read-only, missing or broken. Nothing is
    ///   changed then.
    package func change(_ change: @escaping @Sendable (AccessPolicy) throws -> AccessPolicy) async throws {
        let deadline = ContinuousClock.now + Self.changeTimeout
        while true {
            do {
                return try await withCheckedThrowingContinuation { continuation in
                    self.thread.async { continuation.resume(with: Result { try self.write(change) }) }
                }
            } catch let error as AccessPolicyError where error == PolicyStorage.busy(self.path) {
                guard ContinuousClock.now < deadline else { throw error }
                try await Task.sleep(for: .milliseconds(10), clock: .continuous)
            }
        }
    }

    private func write(_ change: (AccessPolicy) throws -> AccessPolicy) throws {
        guard self.isWritable else {
            throw AccessPolicyError(
                "the server cannot write this file; use `holdfast tokens`, or give the file and its folder to the "
                    + "server's user, under systemd in /var/lib/holdfast-serve",
                source: self.path
            )
        }
        var outcome: Result<AccessPolicy, any Error>?
        do {
            try AccessPolicy.change(file: self.path, waits: false) { former throws(AccessPolicyError) in
                try self.reload()
                outcome = Result { try change(former) }
                guard case .success(let policy) = outcome else { throw AccessPolicyError("the change is refused") }
                return policy
            }
        } catch {
            _ = try outcome?.get()
            throw error
        }
        guard let policy = try outcome?.get() else { return }
        self.state.withLock { state in
            (state.policy, state.stamp, state.bytes) = (policy, nil, nil)
            state.generation += 1
        }
    }

    /// Returns the current policy.
    ///
    /// - Parameter instant: The current time.
    /// - Returns: The policy, which stays as it is for the whole request.
    public func policy(at instant: ContinuousClock.Instant = .now) -> AccessPolicy {
        let (former, isDue) = self.state.withLock { state in
            let isDue = instant >= state.nextCheck
            // Other requests go on with the former policy while this one looks at the file.
            if isDue { state.nextCheck = instant + Self.interval }
            return (state, isDue)
        }
        guard isDue, former.stamp == nil || FileStamp(path: self.path) != former.stamp else { return former.policy }
        var state = former
        let event = self.readAgain(into: &state)
        state.generation += 1
        let policy = self.state.withLock {
            if $0.generation == former.generation { $0 = state }
            return $0.policy
        }
        if let event { self.report(event) }
        return policy
    }

    private func readAgain(into state: inout State) -> Event? {
        do throws(AccessPolicyError) {
            return state.take(try PolicyStorage.read(self.path), from: self)
        } catch {
            return state.take(error)
        }
    }
}
