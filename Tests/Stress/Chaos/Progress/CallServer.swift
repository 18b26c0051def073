// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import Holdfast
import Synchronization

/// A call of the lock service that the driver asks a worker to make.
struct LockCall: Sendable, Codable {
    enum Action: Sendable, Codable {
        /// The id of the call also identifies the lease.
        case acquire(Resource, mode: LockMode)
        case upgrade(lease: Int)
        case release(lease: Int)
        case service(ServiceCall)
    }

    /// The result of a call.
    struct Reply: Sendable, Codable {
        let id: Int
        var error: CallError?
    }

    let id: Int
    let action: Action
    /// The lease under which the call is nested.
    let outer: Int?
    let waitLimit: Duration

    static func calls(to worker: Int, in directory: String) throws -> LineFile<LockCall> {
        try LineFile(path: "\(directory)/calls-\(worker)")
    }

    static func replies(in directory: String) throws -> LineFile<Reply> { try LineFile(path: "\(directory)/replies") }
}

/// The error of a call in a worker.
struct CallError: Error, Codable {
    /// The name of the `LockError.Code`.
    let code: String
    let message: String

    func hasCode(_ code: LockError.Code) -> Bool { self.code == code.description }
}

/// Lets a worker make the calls of the driver, each in a task of its own.
final class CallServer: Sendable {
    typealias Service = @Sendable (ServiceCall) async throws -> Void

    /// How often workers look for calls, and the driver for replies.
    static let pollInterval = Duration.milliseconds(10)

    private let locks: LockService
    private let service: Service
    private let calls: LineFile<LockCall>
    private let replies: LineFile<LockCall.Reply>
    private let leases = Mutex<[Int: Lease]>([:])

    init(
        _ order: Order,
        locks: LockService,
        service: @escaping Service = { _ in throw Failure("this worker has only locks") }
    ) throws {
        self.locks = locks
        self.service = service
        self.calls = try LockCall.calls(to: order.shared.process, in: order.shared.directory)
        self.replies = try LockCall.replies(in: order.shared.directory)
    }

    /// Serves calls until the task is cancelled.
    func run() async throws {
        try await withThrowingDiscardingTaskGroup { group in
            var offset = 0
            while true {
                for call in try self.calls.read(from: &offset) { group.addTask { await self.answer(call) } }
                try await Task.sleep(for: Self.pollInterval)
            }
        }
    }

    private func answer(_ call: LockCall) async {
        var reply = LockCall.Reply(id: call.id)
        do {
            if let outer = call.outer {
                try await self.lease(outer).within { try await self.perform(call) }
            } else {
                try await self.perform(call)
            }
        } catch let error as LockError {
            reply.error = CallError(code: error.code.description, message: error.message)
        } catch {
            reply.error = CallError(code: "unknown", message: "\(error)")
        }
        self.replies.append(reply)
    }

    private func perform(_ call: LockCall) async throws {
        switch call.action {
        case .acquire(let resource, let mode):
            let lease = try await self.locks.acquire(resource, mode: mode, waitingAtMost: call.waitLimit)
            self.leases.withLock { $0[call.id] = lease }
        case .upgrade(let id):
            try await self.lease(id).upgrade(waitingAtMost: call.waitLimit)
        case .release(let id):
            let lease = try self.lease(id)
            self.leases.withLock { $0[id] = nil }
            let validity = Result { try lease.checkValid() }
            let reply = await lease.release()
            try validity.get()
            if reply == .alreadyLost { throw LockError(.lost, "the store no longer had '\(lease.resource)'") }
        case .service(let call):
            try await self.service(call)
        }
    }

    private func lease(_ id: Int) throws -> Lease {
        guard let lease = self.leases.withLock({ $0[id] }) else { throw Failure("lease \(id) is not held") }
        return lease
    }
}
