// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSQLiteClient
import HoldfastSystem

/// The owner of a row, the process that it depends on, and the channel for its signals.
struct LockClient: Sendable {
    var owner: OwnerID
    var process: ProcessKey
    /// The name of the store object that receives signals for this row.
    var channel: String

    /// The columns from `instance` to `channel`.
    static let columns =
        "instance, serial, host, ownerpid, ownerstarted, program, label, pid, started, namespace, channel"

    /// Binds the values of ``columns``.
    func bind(to parameters: inout Parameters) {
        let process = self.owner.process
        parameters.append(Int64(bitPattern: process.instance))
        parameters.append(Int64(bitPattern: self.owner.serial))
        parameters.append(process.host)
        parameters.append(Int64(process.pid))
        parameters.append(Int64(bitPattern: process.started))
        parameters.append(process.program)
        parameters.append(self.owner.label)
        parameters.append(self.process.pid)
        parameters.append(self.process.started)
        parameters.append(self.process.namespace)
        parameters.append(self.channel)
    }

    init(owner: OwnerID, process: ProcessKey, channel: String) {
        self.owner = owner
        self.process = process
        self.channel = channel
    }

    /// Reads ``columns``, starting at an index.
    init(_ row: SQLiteRow, from index: Int) {
        self.owner = OwnerID(
            process: ProcessIdentity(
                instance: UInt64(bitPattern: row.integer(index)),
                host: row.text(index + 2),
                pid: Int32(truncatingIfNeeded: row.integer(index + 3)),
                started: UInt64(bitPattern: row.integer(index + 4)),
                program: row.text(index + 5)
            ),
            serial: UInt64(bitPattern: row.integer(index + 1)),
            label: row.optionalText(index + 6)
        )
        self.process = ProcessKey(
            pid: row.integer(index + 7),
            started: row.integer(index + 8),
            namespace: row.text(index + 9)
        )
        self.channel = row.text(index + 10)
    }
}

/// A row of the table `grants`.
struct GrantRow: Sendable {
    var id: RequestID
    var token: Int64
    var mode: LockMode
    var since: Timestamp
    var expires: Timestamp
    var isAccepted: Bool
    var revokeRequested: Bool
    /// The lock delay after a grant that ends without a release, in nanoseconds; the column `rest`.
    var lockDelay: Int64
    var priority: Int64
    var client: LockClient
    /// When the holder asked for an upgrade to exclusive mode, or `nil`.
    var upgradingSince: Timestamp?
    /// The references of other grants that the owner holds while it waits for the upgrade.
    var upgradeHolding: [String] = []

    /// The columns that are written for a new grant, except for the resource.
    static let columns =
        "token, high, low, mode, since, expires, accepted, revoked, rest, priority, " + LockClient.columns
    /// The columns that are read.
    static let allColumns = Self.columns + ", upgrade, holding"

    /// Binds the values of ``columns``.
    func bind(to parameters: inout Parameters) {
        parameters.append(self.token)
        parameters.append(Int64(bitPattern: self.id.high))
        parameters.append(Int64(bitPattern: self.id.low))
        parameters.append(self.mode.description)
        parameters.append(self.since.nanoseconds)
        parameters.append(self.expires.nanoseconds)
        parameters.append(self.isAccepted ? 1 : 0)
        parameters.append(self.revokeRequested ? 1 : 0)
        parameters.append(self.lockDelay)
        parameters.append(self.priority)
        self.client.bind(to: &parameters)
    }

    init(
        request: LockRequest,
        token: Int64,
        now: Timestamp,
        client: LockClient
    ) {
        self.id = request.id
        self.token = token
        self.mode = request.mode
        self.since = now
        self.expires = now.advanced(by: request.lease)
        self.isAccepted = true
        self.revokeRequested = false
        self.lockDelay = request.lockDelay.nanoseconds
        self.priority = Int64(request.priority)
        self.client = client
    }

    /// Creates the grant of a request that has waited, which its owner has to claim within the claim timeout.
    init(handedTo waiter: WaiterRow, token: Int64, now: Timestamp) {
        self.id = waiter.id
        self.token = token
        self.mode = waiter.mode
        self.since = now
        self.expires = now.advanced(by: .nanoseconds(waiter.claimTimeout))
        self.isAccepted = false
        self.revokeRequested = false
        self.lockDelay = waiter.lockDelay
        self.priority = waiter.priority
        self.client = waiter.client
    }

    /// Reads ``allColumns``, starting at an index.
    init(_ row: SQLiteRow, from index: Int = 0) throws(LockError) {
        self.token = row.integer(index)
        self.id = RequestID(
            high: UInt64(bitPattern: row.integer(index + 1)),
            low: UInt64(bitPattern: row.integer(index + 2))
        )
        self.mode = try row.mode(index + 3)
        self.since = Timestamp(nanoseconds: row.integer(index + 4))
        self.expires = Timestamp(nanoseconds: row.integer(index + 5))
        self.isAccepted = row.integer(index + 6) != 0
        self.revokeRequested = row.integer(index + 7) != 0
        self.lockDelay = row.integer(index + 8)
        self.priority = row.integer(index + 9)
        self.client = LockClient(row, from: index + 10)
        self.upgradingSince = row.optionalInteger(index + 21).map { Timestamp(nanoseconds: $0) }
        self.upgradeHolding = References.list(row.text(index + 22))
    }

    /// The token in the form of the public API.
    var fencingToken: FencingToken { FencingToken(rawValue: UInt64(bitPattern: self.token)) }

    /// Returns the public description of the holder.
    func holder(at now: Timestamp) -> Holder {
        Holder(
            reference: self.id.reference,
            owner: self.client.owner,
            mode: self.mode,
            fencingToken: self.fencingToken,
            heldFor: self.since.duration(to: now),
            remaining: now.duration(to: self.expires),
            isAccepting: !self.isAccepted
        )
    }

    /// Returns the public description of the holder as a waiter, if it waits for an upgrade.
    func upgrader(at now: Timestamp) -> Waiter? {
        self.upgradingSince.map { since in
            Waiter(
                reference: self.id.reference,
                owner: self.client.owner,
                mode: .exclusive,
                waitingFor: since.duration(to: now),
                priority: Int(self.priority),
                holding: [self.id.reference] + self.upgradeHolding
            )
        }
    }
}

/// The format of a column that contains references of grants.
enum References {
    static func text(_ references: [String]) -> String { references.joined(separator: ",") }
    static func list(_ text: String) -> [String] { text.split(separator: ",").map(String.init) }
}

/// A row of the table `waiters`.
struct WaiterRow: Sendable {
    /// The position in the queue: the arrival time minus the head start of the priority, in nanoseconds.
    var rank: Int64
    /// The number of the arrival, which orders requests of equal rank; the column `place`.
    var arrival: Int64
    var id: RequestID
    var mode: LockMode
    var since: Timestamp
    var until: Timestamp
    /// The claim timeout: the time within which the owner has to claim the grant, in nanoseconds.
    var claimTimeout: Int64
    /// The lock delay after a grant that ends without a release, in nanoseconds; the column `rest`.
    var lockDelay: Int64
    var priority: Int64
    var isBarging: Bool
    /// The references of the grants that the owner holds while it waits.
    var holding: [String]
    var client: LockClient

    /// All columns except for the resource.
    static let columns =
        "rank, place, high, low, mode, since, until, acceptance, rest, priority, barging, holding, "
        + LockClient.columns

    /// Binds the values of ``columns``.
    func bind(to parameters: inout Parameters) {
        parameters.append(self.rank)
        parameters.append(self.arrival)
        parameters.append(Int64(bitPattern: self.id.high))
        parameters.append(Int64(bitPattern: self.id.low))
        parameters.append(self.mode.description)
        parameters.append(self.since.nanoseconds)
        parameters.append(self.until.nanoseconds)
        parameters.append(self.claimTimeout)
        parameters.append(self.lockDelay)
        parameters.append(self.priority)
        parameters.append(self.isBarging ? 1 : 0)
        parameters.append(References.text(self.holding))
        self.client.bind(to: &parameters)
    }

    /// Returns the rank of a new request: its arrival time minus its head start.
    static func rank(of request: LockRequest, at now: Timestamp) -> Int64 {
        now.nanoseconds - request.headStart.nanoseconds
    }

    /// Returns when a request leaves the queue that is sent now.
    static func end(of request: LockRequest, from now: Timestamp) -> Timestamp {
        request.waitLimit.map { now.advanced(by: $0) } ?? .distantFuture
    }

    init(request: LockRequest, arrival: Int64, now: Timestamp, client: LockClient) {
        self.rank = Self.rank(of: request, at: now)
        self.arrival = arrival
        self.id = request.id
        self.mode = request.mode
        self.since = now.advanced(by: .zero - request.waited)
        self.until = Self.end(of: request, from: now)
        self.claimTimeout = request.claimTimeout.nanoseconds
        self.lockDelay = request.lockDelay.nanoseconds
        self.priority = Int64(request.priority)
        self.isBarging = request.fairness == .barging
        self.holding = request.holdingAndCount
        self.client = client
    }

    /// Reads ``columns``, starting at an index.
    init(_ row: SQLiteRow, from index: Int = 0) throws(LockError) {
        self.rank = row.integer(index)
        self.arrival = row.integer(index + 1)
        self.id = RequestID(
            high: UInt64(bitPattern: row.integer(index + 2)),
            low: UInt64(bitPattern: row.integer(index + 3))
        )
        self.mode = try row.mode(index + 4)
        self.since = Timestamp(nanoseconds: row.integer(index + 5))
        self.until = Timestamp(nanoseconds: row.integer(index + 6))
        self.claimTimeout = row.integer(index + 7)
        self.lockDelay = row.integer(index + 8)
        self.priority = row.integer(index + 9)
        self.isBarging = row.integer(index + 10) != 0
        self.holding = References.list(row.text(index + 11))
        self.client = LockClient(row, from: index + 12)
    }

    /// Returns the public description of the waiter.
    func waiter(at now: Timestamp) -> Waiter {
        Waiter(
            reference: self.id.reference,
            owner: self.client.owner,
            mode: self.mode,
            waitingFor: self.since.duration(to: now),
            priority: Int(self.priority),
            fairness: self.isBarging ? .barging : .fair,
            holding: self.holding
        ).separatingCount()
    }
}

extension SQLiteRow {
    /// Reads a column that contains a lock mode.
    func mode(_ index: Int) throws(LockError) -> LockMode {
        guard let mode = LockMode(self.text(index)) else {
            throw LockError(.storeCorrupted, "the lock file has an unknown lock mode; upgrade this program")
        }
        return mode
    }
}
