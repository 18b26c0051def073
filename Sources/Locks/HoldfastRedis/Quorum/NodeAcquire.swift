// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedisClient
import NIOCore

/// An acquire on one server of a majority.
///
/// The methods are its steps in order, and each one receives the reply to the command of the one before. They are not
/// asynchronous functions, because a task for each server would take a quarter more processor time for each lock.
struct NodeAcquire: Sendable {
    typealias Outcome = Result<AcquireReply, LockError>

    let node: QuorumNode
    let request: LockRequest
    /// The number of the attempt, with which the server recognizes late commands.
    let number: Int
    let minimumToken: Int64
    let done: @Sendable (Outcome) -> Void

    /// Queues the request if the node has subscribed to messages, and otherwise tries the lock first.
    ///
    /// A request can rely on messages only after the subscription. Most locks are free, and need not wait for it.
    func start() {
        let queues = self.request.contention == .queue
        guard queues, self.node.subscription.finalStatus == nil else {
            return self.send(queues: queues, then: self.finish)
        }
        self.node.subscription.start()
        self.send(queues: false, then: self.queueIfBusy)
    }

    /// Queues the request if the lock was not free.
    ///
    /// Without a subscription, it polls in the queue.
    private func queueIfBusy(_ outcome: Outcome, by deadline: NIODeadline) {
        guard case .success(.busy) = outcome else { return self.finish(outcome, by: deadline) }
        self.node.subscription.status(by: deadline) { _ in self.send(queues: true, then: self.finish) }
    }

    /// Returns the reply, after the server was told to report when a holder of another library releases the lock.
    private func finish(_ outcome: Outcome, by deadline: NIODeadline) {
        switch outcome {
        case .success(.waiting(let waiting)): self.watchForeignHolder(waiting, by: deadline)
        case .success:
            self.node.foreignLocks.forget(self.request.key)
            self.done(outcome)
        case .failure: self.done(outcome)
        }
    }

    private func watchForeignHolder(_ waiting: AcquireReply.Waiting, by deadline: NIODeadline) {
        let locks = self.node.foreignLocks
        guard let watch = locks.begin(waiting, for: self.request, reportingTo: self.node.subscription) else {
            return self.done(.success(.waiting(waiting)))
        }
        if watch.isTracked { return self.done(.success(.waiting(locks.finish(watch, tracking: .tells)))) }
        self.node.connection.track(watch.key, listener: watch.listener, by: deadline) {
            self.done(.success(.waiting(locks.finish(watch, tracking: $0))))
        }
    }

    private func send(queues: Bool, then next: @escaping @Sendable (Outcome, NIODeadline) -> Void) {
        let deadline = self.node.client.deadline
        let attempt = LockCommands.Attempt(
            queues: queues,
            channel: queues ? self.node.waitingChannel : self.node.channel,
            // Servers of a majority do not hand over locks, so there is no minimum for an accepted token.
            minimum: ObservedTokens.Minimum(new: self.minimumToken, accepted: 0),
            number: self.number,
            isVote: true
        )
        self.node.run(self.node.commands.vote(on: self.request, as: attempt)) { outcome in
            if let time = try? outcome.get().sinceEmptied { self.node.noteEmptied(ago: time) }
            next(outcome.map(\.reply), deadline)
        }
    }
}
