// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastViews

/// The body of a request for a lock.
struct AcquireBody: Decodable {
    static let names: Set = [
        "name", "request", "mode", "lease", "wait", "label", "priority", "barging", "lock_delay", "owner", "holding",
        "standby",
    ]

    let name: Resource
    let request: RequestID?
    let mode: LockMode
    let lease: Duration
    var wait: Duration
    let label: String?
    let priority: Int
    let fairness: LockRequest.Fairness
    let lockDelay: Duration
    let owner: String?
    /// Whether the request waits to become a leader.
    let isStandby: Bool
    /// The ids of the requests whose locks the owner holds meanwhile.
    let holding: [RequestID]

    init(from decoder: any Decoder) throws { try self.init(RequestFields(from: decoder, known: Self.names)) }

    fileprivate init(_ fields: RequestFields) throws {
        self.name = try fields.resource()
        self.request = try fields.requestID()
        self.mode = try fields.mode() ?? .exclusive
        self.lease = try fields.duration("lease") ?? .seconds(30)
        self.wait = try fields.duration("wait") ?? .zero
        self.label = try fields.text("label")
        self.priority = try fields.integer("priority") ?? 0
        self.fairness = try fields.flag("barging") == true ? .barging : .fair
        self.lockDelay = try fields.duration("lock_delay") ?? .zero
        self.owner = try fields.text("owner")
        self.isStandby = try fields.flag("standby") == true
        self.holding = try (fields.strings("holding") ?? []).map { text in
            guard let id = RequestFields.requestID(in: text) else {
                throw Problem.invalid("holding must list the ids of requests")
            }
            return id
        }
    }

    /// The request for the store, and the id by which the client knows it: its own, or a new one.
    func lockRequest(of caller: Caller) -> (id: RequestID, request: LockRequest) {
        var generator = SystemRandomNumberGenerator()
        let id = self.request ?? RequestID(using: &generator)
        let request = LockRequest(
            id: caller.storeID(of: id),
            resource: self.name,
            mode: self.mode,
            owner: caller.owner(of: id, named: self.owner, label: self.label, isStandby: self.isStandby),
            lease: self.lease,
            lockDelay: self.lockDelay,
            priority: self.priority,
            fairness: self.fairness,
            holding: self.holding.map { caller.storeID(of: $0).reference }
        )
        return (id, request)
    }
}

/// The body of a request for a lock that is held over a stream, which waits without a limit by default.
struct HoldStreamBody: Decodable {
    private(set) var lock: AcquireBody

    init(from decoder: any Decoder) throws {
        let fields = try RequestFields(
            from: decoder,
            known: ["name", "request", "mode", "lease", "wait", "label", "standby"]
        )
        self.lock = try AcquireBody(fields)
        self.lock.wait = try fields.duration("wait") ?? Limits.maximumWait
    }
}

/// A lock that a client holds.
struct HoldBody: Decodable {
    let name: Resource
    /// The id that the client knows.
    let request: RequestID
    /// The new mode; only for conversions.
    let mode: LockMode?

    init(from decoder: any Decoder) throws {
        let fields = try RequestFields(from: decoder, known: ["name", "request", "mode"])
        guard let id = try fields.requestID() else {
            throw Problem.invalid("request is missing: the id in the answer that granted the lock")
        }
        self.request = id
        self.name = try fields.resource()
        self.mode = try fields.mode()
    }

    /// The key by which the store knows the lock.
    func key(of caller: Caller) -> GrantKey { GrantKey(id: caller.storeID(of: self.request), resource: self.name) }
}

/// The body of a request that concerns held locks.
struct HoldsBody: Decodable {
    /// The largest number of locks in a request.
    static let maximum = 100

    let holds: [HoldBody]
    /// The new lease; only for renewals.
    let lease: Duration?

    init(from decoder: any Decoder) throws {
        let fields = try RequestFields(from: decoder, known: ["holds", "lease"])
        self.holds = try fields.list("holds", of: HoldBody.self) ?? []
        self.lease = try fields.duration("lease")
        guard (1...Self.maximum).contains(self.holds.count) else {
            throw Problem.invalid("holds must list 1 to \(Self.maximum) locks, each with its name and request")
        }
    }
}

/// The body of a request to take a lock away from its holders, or to ask them for it.
struct RevokeBody: Decodable {
    let name: Resource
    let isForced: Bool
    let reason: String?

    init(from decoder: any Decoder) throws {
        let fields = try RequestFields(from: decoder, known: ["name", "force", "reason"])
        self.name = try fields.resource()
        self.isForced = try fields.flag("force") ?? false
        self.reason = try fields.reason()
        if self.isForced, self.reason == nil { throw Problem.missingReason(why: "the lock is taken away") }
    }
}

/// The body of a request to run, pause or resume a job.
struct JobBody: Decodable {
    let name: Resource
    let reason: String?
    let time: Int64?
    let isForced: Bool

    init(from decoder: any Decoder) throws { try self.init(RequestFields(from: decoder, known: ["name", "reason"])) }

    fileprivate init(_ fields: RequestFields) throws {
        self.name = try fields.resource()
        self.reason = try fields.reason()
        self.isForced = try fields.flag("force") ?? false
        self.time = try fields.text("time").map { text in
            guard let time = JobView.time(in: text) else { throw Problem.invalid("time must be \(JobView.timeForm)") }
            return time
        }
    }
}

/// The body of a change of a job that can name one of its times.
struct TimedJobBody: Decodable {
    let body: JobBody

    init(from decoder: any Decoder) throws {
        self.body = try JobBody(RequestFields(from: decoder, known: ["name", "reason", "time", "force"]))
    }
}
