// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The constant properties of one attempt to acquire a lock, which has one node in the queue.
final class Attempt: Sendable {
    let request: LockRequest
    /// The path of the lock's node.
    let parent: String
    /// The GUID in the name of the attempt's node.
    let guid: String
    /// The number of the session to which the node belongs.
    let epoch: Int
    private let start: Moment

    /// When the attempt started.
    var since: ContinuousClock.Instant { self.start.wrappedValue }

    init(request: LockRequest, parent: String, guid: String, epoch: Int, since: ContinuousClock.Instant) {
        self.request = request
        self.parent = parent
        self.guid = guid
        self.epoch = epoch
        self.start = Moment(wrappedValue: since)
    }
}

extension QueueMachine {
    /// The node of a request.
    struct Node: Sendable, Hashable {
        /// The name of the node below the lock's node.
        var name: LockName
        /// The ID of the transaction that created the node.
        var created: Int64

        init(name: LockName, created: Int64) {
            self.name = name
            self.created = created
        }

        /// Reads the reply to a create; `nil` if it has no valid name.
        init?(_ reply: CallReply, layout: ZooKeeperConfiguration.Layout) {
            guard let created = reply.stat?.created, let slash = reply.path.utf8.lastIndex(of: UInt8(ascii: "/")),
                case .contender(let name) = LockName.read(
                    String(reply.path[reply.path.utf8.index(after: slash)...]),
                    as: layout
                )
            else { return nil }
            self.init(name: name, created: created)
        }
    }

    /// The progress of a request.
    enum Phase: Sendable {
        /// The node is being created.
        case creating
        /// The reply was lost, so it is unknown whether the node was created.
        case unresolved
        /// The node is in the queue.
        case waiting
        case held(Hold)
    }

    /// The state of a request.
    struct Entry: Sendable {
        let attempt: Attempt
        var phase: Phase
        var node: Node?
        /// The pending questions about the request.
        var questions: [Question]
        /// The number of pending calls that determine the position in the queue; only the last reply counts.
        var calls = 0
        /// Whether the request had to wait, so that the store signals the grant.
        var hasWaited = false
        /// The nodes ahead of the request, one of which must be deleted before the request can be granted.
        var blockers: [Blocker] = []
        /// The requests of this store that wait for the end of this one.
        var followers: Set<RequestID> = []
        /// The pause after failed calls, or `nil`.
        var pause: RetryPause?
        /// The path of the node that records what the owner waits for, which is used to find deadlocks.
        var registration: String?
        /// The bytes of the paths of the request's nodes.
        var paths: PathBudget.Share?
        /// The number of waiters that the request's node states.
        var waitersInProcess: Int?
        /// The end of the wait limit, which starts again whenever the request is sent again.
        private var waitLimit: Moment?

        init(attempt: Attempt, phase: Phase = .creating, questions: [Question]) {
            self.attempt = attempt
            self.phase = phase
            self.questions = questions
            self.waitersInProcess = attempt.request.waitersInProcess
            self.startWait(of: attempt.request, at: attempt.since)
        }

        /// When the request leaves the queue if the lock is not granted.
        var waitEnd: Instant? { self.waitLimit?.wrappedValue }

        /// Starts the wait limit of a request.
        mutating func startWait(of request: LockRequest, at now: Instant) {
            self.waitLimit = request.waitLimit.map { Moment(wrappedValue: now.advanced(by: $0)) }
        }

        var request: LockRequest { self.attempt.request }

        var hold: Hold? {
            get { if case .held(let hold) = self.phase { hold } else { nil } }
            set { if let newValue { self.phase = .held(newValue) } }
        }

        /// The complete path of the node.
        var path: String? { self.node.map { LockPath.child($0.name.text, of: self.attempt.parent) } }

        /// When the request needs attention if no event arrives before.
        var due: Instant? {
            switch self.phase {
            case .creating: return nil
            case .unresolved: return self.waitEnd
            case .waiting:
                // In this state, no event would tell that the request can be granted.
                let isIdle = self.blockers.isEmpty && self.calls == 0
                let next = isIdle ? self.pause?.end ?? self.attempt.since : nil
                // A request that does not wait still gets the answer to its first look at the queue.
                let isAwaitingList = !self.questions.isEmpty && self.calls > 0
                return [next, isAwaitingList ? nil : self.waitEnd].compactMap(\.self).min()
            case .held(let hold):
                if hold.isUnsettled { return hold.since }
                if case .due = hold.waitNote { return hold.since }
                guard hold.successor == nil else { return hold.expires }
                if let upgrade = hold.upgrade, upgrade.blocker == nil, !upgrade.isChecking {
                    return min(hold.expires, self.pause?.end ?? hold.since)
                }
                let watchStart = hold.since.advanced(by: QueueMachine.watchAfter)
                return hold.isWatched ? hold.expires : min(hold.expires, watchStart)
            }
        }

        /// Returns whether the request must move to the end of the queue because of a holder's later upgrade request.
        ///
        /// The upgrading holder waits for all earlier requests that are compatible with its old mode, because it cannot
        /// know which of them were granted. A request that was not granted before the upgrade must therefore give up
        /// its position.
        func mustStepBack(behind name: LockName, created: Int64) -> Bool {
            guard name.standing == .upgrade, let node = self.node else { return false }
            return created > node.created && self.request.mode.isCompatible(with: [name.mode])
        }
    }

    /// A node that a request waits for.
    struct Blocker: Sendable {
        let name: LockName
        /// The request of this store to which the node belongs.
        ///
        /// Such a node needs no watch, because this store deletes it.
        var request: RequestID?
        /// The watch on the node of another store, after it was set.
        var watch: UInt?
    }

    /// A grant.
    struct Hold: Sendable {
        var token: FencingToken
        var mode: LockMode
        @Moment private(set) var since: Instant
        @Moment var expires: Instant
        var isAccepted: Bool
        var isRevocationRequested = false
        /// Whether the grant's node is watched, or a watch is being set.
        var isWatched = false
        var watch: UInt?
        /// The upgrade to exclusive mode that the holder waits for, or `nil`.
        var upgrade: Upgrade?
        /// The name of the node that is replacing, or may have replaced, the grant's node.
        var successor: LockName?
        /// Whether the reply to the replacement was lost, so that it is unknown which of the two nodes exists.
        var isUnsettled = false
        var waitNote = WaitNote.none
    }

    /// Whether the node of a grant records how long the request waited.
    ///
    /// Without that record, other processes know only the age of the node.
    enum WaitNote: Sendable {
        /// The record is not needed before the first renewal, because most locks are held for less time.
        case none
        /// The record has to be written.
        case due(Duration)
        /// The node is being read before the record is written.
        case reading(Duration)
        case done
    }

    /// A holder's wait for an upgrade to exclusive mode.
    struct Upgrade: Sendable {
        /// The name of another holder's node, which is watched or about to be.
        var blocker: String?
        var watch: UInt?
        /// Whether a check for other holders is pending.
        var isChecking = false
    }

    /// A pause after a failed call, which gets longer with each failure.
    struct RetryPause: Sendable {
        private static let pauses = RetrySchedule(base: .milliseconds(100), cap: .seconds(5))

        private let duration: Duration
        @Moment private(set) var end: Instant

        /// Starts the first pause, or the one after a previous pause.
        init(after last: RetryPause?, at now: Instant) {
            self.duration = Self.pauses.pause(doubling: last?.duration)
            self.end = now.advanced(by: self.duration)
        }
    }
}
