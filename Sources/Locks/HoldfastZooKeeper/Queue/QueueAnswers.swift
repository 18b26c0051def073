// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The answers of the machine: each kind of question has its own result type.
extension QueueMachine {
    /// Identifies a caller that waits for a result.
    struct Asker<Result>: Sendable {
        let number: Int
    }

    /// A result on its way to the caller that asked for it.
    enum Answer: Sendable {
        case acquire(Asker<AcquireResult>, AcquireResult)
        case isGranted(Asker<Bool>, Bool)
        case removal(Asker<RemovalResult>, RemovalResult)
        /// The other holders of the lock.
        case holders(Asker<GrantResult<[LockName]>>, GrantResult<[LockName]>)
        /// The token of the grant, which is exclusive now.
        case upgrade(Asker<GrantResult<FencingToken>>, GrantResult<FencingToken>)
        /// `ok` unless it is still unknown which node the grant has.
        case settle(Asker<ServerCode>, ServerCode)
    }

    /// The result of a request for a lock.
    enum AcquireResult: Sendable {
        case granted(FencingToken)
        /// The request has held the lock since before; the servers were not asked again.
        case held(FencingToken)
        indirect case waiting(QueuePosition)
        /// The request was released or withdrawn before.
        case finished
        /// The request lost its node while the caller waited, and has to be sent again.
        case gone
        /// The lock's node does not exist.
        case noParent
        /// It is unknown whether the node of an earlier attempt was created.
        case unresolved(Attempt)
        /// The queue contains a node of another layout.
        case refused(stranger: String)
        case notCreated(ServerCode)
        case notListed(ServerCode)

        /// Whether the request holds the lock.
        var isGranted: Bool {
            switch self {
            case .granted, .held: true
            default: false
            }
        }
    }

    /// The position of a request in a queue.
    struct QueuePosition: Sendable {
        /// The node of the request.
        let node: Node
        let position: Int
        let view: QueueView
    }

    /// The result of a release or a withdrawal.
    enum RemovalResult: Sendable {
        /// The node is being deleted in the background.
        case deleting
        /// The reply to the delete.
        case deleted(ServerCode)
        /// There is nothing to release or withdraw.
        case notFound
    }

    /// The result of a step in the change of a grant's mode.
    enum GrantResult<Value: Sendable>: Sendable {
        case success(Value)
        /// The lock is no longer held.
        case lost
        case failed(ServerCode)
    }

    /// A pending question about a request that is not granted yet.
    enum Question: Sendable {
        /// The caller acquires the lock, and accepts the grant.
        case acquire(Asker<AcquireResult>)
        /// The caller only asks whether the request holds the lock.
        case isGranted(Asker<Bool>)

        var acceptsGrant: Bool { if case .acquire = self { true } else { false } }
    }

    /// The callers that wait for a step in the change of a grant's mode.
    struct ConversionAskers: Sendable {
        var holders: [Asker<GrantResult<[LockName]>>] = []
        var upgrade: [Asker<GrantResult<FencingToken>>] = []
        var settle: [Asker<ServerCode>] = []
    }

    mutating func answer(_ answer: Answer) { self.effects.append(.answer(answer)) }

    mutating func answer(_ question: Question, with result: AcquireResult) {
        switch question {
        case .acquire(let asker): self.answer(.acquire(asker, result))
        case .isGranted(let asker): self.answer(.isGranted(asker, result.isGranted))
        }
    }

    /// Answers the pending questions about a request.
    mutating func answerAll(of id: RequestID, with result: AcquireResult) {
        guard let questions = self.entries[id]?.questions, !questions.isEmpty else { return }
        self.entries[id]?.questions = []
        for question in questions { self.answer(question, with: result) }
    }

    /// Removes and returns the callers that wait for one kind of step in the change of a grant's mode.
    mutating func takeAskers<Result>(
        _ kind: WritableKeyPath<ConversionAskers, [Asker<Result>]>,
        of id: RequestID
    ) -> [Asker<Result>] {
        defer { self.conversionAskers[id]?[keyPath: kind] = [] }
        return self.conversionAskers[id]?[keyPath: kind] ?? []
    }

    /// Answers the callers that change the mode of a grant that has ended.
    ///
    /// - Parameters:
    ///   - id: The request.
    ///   - failure: The error that ended the grant; `nil` if it was released or lost.
    mutating func endConversions(of id: RequestID, failure: ServerCode? = nil) {
        guard !self.conversionAskers.isEmpty, let askers = self.conversionAskers.removeValue(forKey: id) else { return }
        for asker in askers.holders { self.answer(.holders(asker, failure.map { .failed($0) } ?? .lost)) }
        for asker in askers.upgrade { self.answer(.upgrade(asker, failure.map { .failed($0) } ?? .lost)) }
        for asker in askers.settle { self.answer(.settle(asker, .ok)) }
    }
}
