// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// The driver's side of ``CallServer``: sends calls to the workers, and waits for their replies.
final class CallClient: Sendable {
    private struct Pending {
        let deadline: ContinuousClock.Instant
        let continuation: CheckedContinuation<Void, any Error>
    }

    /// How long after its wait limit a call counts as hanging.
    private static let allowance = Duration.seconds(10)

    private let calls: [LineFile<LockCall>]
    private let replies: LineFile<LockCall.Reply>
    private let lastID = Atomic(0)
    /// The calls without a reply by their ids; `nil` after ``receiveReplies()`` has ended.
    private let pending = Mutex<[Int: Pending]?>([:])

    init(directory: String) throws {
        self.calls = try (0..<WorkerPool.size).map { try LockCall.calls(to: $0, in: directory) }
        self.replies = try LockCall.replies(in: directory)
    }

    /// Makes a call in a worker, and returns its id.
    ///
    /// It ignores the cancellation of its task, so that a cancelled task can still release its locks.
    @discardableResult
    func call(_ action: LockCall.Action, in worker: Int, under outer: Int?, waitLimit: Duration) async throws -> Int {
        let id = self.lastID.add(1, ordering: .relaxed).newValue
        try await withCheckedThrowingContinuation { (continuation: CheckedContinuation<Void, any Error>) in
            let entry = Pending(deadline: .now + waitLimit + Self.allowance, continuation: continuation)
            let isOpen = self.pending.withLock { pending in
                pending?[id] = entry
                return pending != nil
            }
            guard isOpen else { return continuation.resume(throwing: CancellationError()) }
            self.calls[worker].append(LockCall(id: id, action: action, outer: outer, waitLimit: waitLimit))
        }
        return id
    }

    /// Ends the calls that have a reply or hang, until the task is cancelled.
    func receiveReplies() async throws {
        defer {
            let left = self.pending.withLock { $0.take() } ?? [:]
            for entry in left.values { entry.continuation.resume(throwing: CancellationError()) }
        }
        var offset = 0
        while true {
            for reply in try self.replies.read(from: &offset) { self.end(reply.id, error: reply.error) }
            let now = ContinuousClock.now
            let overdue = self.pending.withLock { $0?.filter { $0.value.deadline < now } } ?? [:]
            for id in overdue.keys { self.end(id, error: CallError(code: "hang", message: "a call does not return")) }
            try await Task.sleep(for: CallServer.pollInterval)
        }
    }

    private func end(_ id: Int, error: CallError?) {
        guard let entry = self.pending.withLock({ $0?.removeValue(forKey: id) }) else { return }
        if let error { entry.continuation.resume(throwing: error) } else { entry.continuation.resume() }
    }
}
