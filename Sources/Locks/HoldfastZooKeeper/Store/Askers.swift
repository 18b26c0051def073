// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// The callers that wait for an answer of the ``QueueMachine``, by the kind of their question.
final class Askers: Sendable {
    /// The callers that wait for one type of result.
    final class Table<Result: Sendable>: Sendable {
        private struct State {
            var last = 0
            var waiting: [Int: CheckedContinuation<Result, Never>] = [:]
        }

        private let state = Mutex(State())

        /// Adds a caller, and returns its identity for the question.
        func add(_ continuation: CheckedContinuation<Result, Never>) -> QueueMachine.Asker<Result> {
            self.state.withLock { state in
                state.last += 1
                state.waiting[state.last] = continuation
                return QueueMachine.Asker(number: state.last)
            }
        }

        func resume(_ asker: QueueMachine.Asker<Result>, with result: Result) {
            self.state.withLock { $0.waiting.removeValue(forKey: asker.number) }?.resume(returning: result)
        }
    }

    let acquire = Table<QueueMachine.AcquireResult>()
    let isGranted = Table<Bool>()
    let removal = Table<QueueMachine.RemovalResult>()
    let holders = Table<QueueMachine.GrantResult<[LockName]>>()
    let upgrade = Table<QueueMachine.GrantResult<FencingToken>>()
    let settle = Table<ServerCode>()

    /// Resumes the caller that an answer is for.
    func deliver(_ answer: QueueMachine.Answer) {
        switch answer {
        case .acquire(let asker, let result): self.acquire.resume(asker, with: result)
        case .isGranted(let asker, let result): self.isGranted.resume(asker, with: result)
        case .removal(let asker, let result): self.removal.resume(asker, with: result)
        case .holders(let asker, let result): self.holders.resume(asker, with: result)
        case .upgrade(let asker, let result): self.upgrade.resume(asker, with: result)
        case .settle(let asker, let result): self.settle.resume(asker, with: result)
        }
    }
}
