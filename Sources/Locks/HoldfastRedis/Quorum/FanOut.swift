// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// Sends a request to several servers at the same time, and continues when enough replies have arrived.
///
/// Later replies are handled when they arrive. Cancellation does not interrupt the call, because an unnoticed grant
/// would never be released. Each request ends at the timeout of its server. Servers reply by callbacks, because a task
/// for each would cost more than the command.
final class FanOut<Answer: Sendable, Outcome: Sendable>: Sendable {
    private struct State {
        var answers: [Answer?]
        var outcome: Outcome?
        var continuation: CheckedContinuation<Outcome, Never>?
    }

    private let state: Mutex<State>
    private let decide: @Sendable ([Answer?]) -> Outcome?
    private let onDecision: @Sendable ([Answer?], Outcome) -> Void
    private let afterwards: @Sendable (Int, Answer, Outcome) -> Void

    private init(
        count: Int,
        continuation: CheckedContinuation<Outcome, Never>,
        decide: @escaping @Sendable ([Answer?]) -> Outcome?,
        onDecision: @escaping @Sendable ([Answer?], Outcome) -> Void,
        afterwards: @escaping @Sendable (Int, Answer, Outcome) -> Void
    ) {
        self.state = Mutex(State(answers: Array(repeating: nil, count: count), continuation: continuation))
        self.decide = decide
        self.onDecision = onDecision
        self.afterwards = afterwards
    }

    /// Sends a request to several servers and returns the result.
    ///
    /// - Parameters:
    ///   - count: The number of servers, at least one.
    ///   - ask: Sends the request to one of them, and calls its argument once with the reply, on any thread.
    ///   - decide: Returns the result for the replies so far, or `nil` if it is still open. It must return a result for
    ///     a complete list. It is called with each reply and must not have side effects.
    ///   - onDecision: Called once with the replies that led to the result, before the call returns it.
    ///   - afterwards: Called once for the reply of each server when the result is known, in no order, on any thread.
    /// - Returns: The result.
    @concurrent
    static func run(
        _ count: Int,
        ask: (Int, @escaping @Sendable (Answer) -> Void) -> Void,
        decide: @escaping @Sendable ([Answer?]) -> Outcome?,
        onDecision: @escaping @Sendable ([Answer?], Outcome) -> Void = { _, _ in },
        afterwards: @escaping @Sendable (Int, Answer, Outcome) -> Void = { _, _, _ in }
    ) async -> Outcome {
        await withCheckedContinuation { continuation in
            let fanOut = FanOut(
                count: count,
                continuation: continuation,
                decide: decide,
                onDecision: onDecision,
                afterwards: afterwards
            )
            for node in 0..<count { ask(node) { fanOut.took($0, from: node) } }
        }
    }

    private func took(_ answer: Answer, from node: Int) {
        var isNew = false
        let (answers, outcome, continuation) = self.state.withLock { state in
            let wasKnown = state.outcome != nil
            state.answers[node] = answer
            if !wasKnown, let outcome = self.decide(state.answers) {
                isNew = true
                state.outcome = outcome
                self.onDecision(state.answers, outcome)
            }
            defer { if isNew { state.continuation = nil } }
            return (state.answers, state.outcome, state.continuation)
        }
        guard let outcome else { return }
        guard isNew else { return self.afterwards(node, answer, outcome) }
        continuation?.resume(returning: outcome)
        for (node, answer) in answers.enumerated() { if let answer { self.afterwards(node, answer, outcome) } }
    }
}
