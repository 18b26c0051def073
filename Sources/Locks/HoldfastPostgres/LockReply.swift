// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastPostgresClient

/// The reply to one command: a line with the verdict, then one for each resource, holder, fence, waiter or signal.
struct LockReply {
    private static let unreadable = LockError(
        .storeCorrupted,
        "a reply of the lock functions in PostgreSQL cannot be read"
    )

    private let head: [String]
    private let lines: ArraySlice<String>

    init(_ row: String) {
        let lines = row.parts(between: "\n")
        (self.head, self.lines) = (lines[0].parts(between: "\t"), lines.dropFirst())
    }

    var verdict: String { self.head[0] }

    /// Whether the lines are the holders that keep a request from its lock.
    var isBlocked: Bool { self.verdict == "waiting" || self.verdict == "busy" }

    /// Returns a number after the verdict.
    func number(at index: Int = 1) throws -> Int64 { try Self.number(self.head.dropFirst(index).first) }

    func acquired(_ resource: Resource) throws -> AcquireReply {
        switch self.verdict {
        case "granted": .granted(try Self.token(self.head.last))
        case "waiting": .waiting(try self.waiting())
        case "busy": .busy(blockers: try self.holders())
        case "finished": .finished
        case "full": throw LockError(.limitReached, "\(Limits.maximumWaiters) requests wait for \(resource) already")
        default: throw Self.unreadable
        }
    }

    func renewed() throws -> RenewReply {
        switch self.verdict {
        case "renewed", "revoked": .renewed(revokeRequested: self.verdict == "revoked")
        case "lost": .lost(.expired)
        default: throw Self.unreadable
        }
    }

    func ended() throws -> WithdrawReply {
        switch self.verdict {
        case "released": .released
        case "withdrawn": .withdrawn
        case "unknown": .notFound
        default: throw Self.unreadable
        }
    }

    func converted(_ resource: Resource) throws -> ConvertReply {
        switch self.verdict {
        case "converted": .converted(try Self.token(self.head.last))
        case "waiting": .waiting(try self.waiting())
        case "busy": .busy(blockers: try self.holders())
        case "lost": .lost
        case "fenced":
            throw LockError(
                .storeRefused,
                "\(Self.transaction(of: self.head.dropFirst().joined())) has checked \(resource); end it before the downgrade"
            )
        default: throw Self.unreadable
        }
    }

    func holders() throws -> [Holder] { try self.lines.reduce(into: []) { try Self.add($1, to: &$0) } }

    func statuses() throws -> [ResourceStatus] {
        var statuses: [ResourceStatus] = []
        for line in self.lines {
            if line.hasPrefix("resource\t") {
                let fields = line.parts(between: "\t")
                guard fields.count == 3, let resource = try? Resource(fields[1]) else { throw Self.unreadable }
                let delay = try Self.duration(fields[2])
                statuses.append(
                    ResourceStatus(
                        resource: resource,
                        holders: [],
                        waiters: [],
                        restingFor: delay > .zero ? delay : nil
                    )
                )
            } else if let last = statuses.indices.last, line.hasPrefix("holder\t") || line.hasPrefix("fence\t") {
                try Self.add(line, to: &statuses[last].holders)
            } else if let last = statuses.indices.last {
                statuses[last].waiters.append(try Self.waiter(line))
            }
        }
        return statuses
    }

    /// The signals, without those that a later version may have added.
    var signals: [StoreSignal] {
        self.lines.compactMap { line in
            let fields = line.parts(between: "\t")
            guard fields.count >= 3, let id = RequestID(secret: fields[1]) else { return nil }
            return switch fields[0] {
            case "granted": .granted(id)
            case "check": .check(id, after: (try? Self.duration(fields[2])) ?? .zero)
            case "revoke": .revokeRequested(id)
            case "force": .lost(id, .forced)
            default: nil
            }
        }
    }

    private func waiting() throws -> AcquireReply.Waiting {
        let position = min(Int(try self.number()), Limits.maximumWaiters)
        let spread = min(Limits.checkSpread * (position + 1), Limits.maximumCheckSpread)
        let change = Duration.microseconds(try self.number(at: 2))
        return AcquireReply.Waiting(position: position, checkAfter: change + spread, blockers: try self.holders())
    }

    /// Reads a holder, or `fence SESSIONS`, which belongs to the holder before it.
    private static func add(_ line: String, to holders: inout [Holder]) throws {
        guard line.hasPrefix("fence\t"), let last = holders.indices.last else {
            return holders.append(try Self.holder(line))
        }
        holders[last].note = Self.note(onFenceOf: line.parts(between: "\t", most: 2)[1])
    }

    private static func note(onFenceOf sessions: String) -> String {
        "\(Self.transaction(of: sessions)) has checked the lock, and keeps it until it ends"
    }

    static func transaction(of sessions: String) -> String {
        sessions.isEmpty ? "an open transaction" : "an open transaction (PostgreSQL \(sessions.withoutControls))"
    }

    /// Reads `holder REFERENCE MODE AGE TOKEN REMAINING CLAIMED OWNER…`.
    private static func holder(_ line: String) throws -> Holder {
        let fields = line.parts(between: "\t", most: 8)
        guard fields.count == 8, let mode = LockMode(fields[2]) else { throw Self.unreadable }
        return Holder(
            reference: fields[1],
            owner: OwnerID(line: fields[7]),
            mode: mode,
            fencingToken: try Self.token(fields[4]),
            heldFor: try Self.duration(fields[3]),
            remaining: try Self.duration(fields[5]),
            isAccepting: fields[6] != "t",
            // Only a fence keeps a grant that is over.
            note: fields[5] == "0" ? Self.note(onFenceOf: "") : nil
        )
    }

    /// Reads `waiter REFERENCE MODE AGE PRIORITY BARGING HOLDING OWNER…`; that of an upgrade is named `upgrader`.
    private static func waiter(_ line: String) throws -> Waiter {
        let fields = line.parts(between: "\t", most: 8)
        guard fields.count == 8, let mode = LockMode(fields[2]), let priority = Int(fields[4]) else {
            throw Self.unreadable
        }
        // Functions of revision 1 store the time that a request has waited in its process.
        let holding = fields[6].split(separator: " ").filter { !$0.hasPrefix("@") }.map(String.init)
        return Waiter(
            reference: fields[1],
            owner: OwnerID(line: fields[7]),
            mode: mode,
            waitingFor: try Self.duration(fields[3]),
            priority: priority,
            fairness: fields[5] == "t" ? .barging : .fair,
            holding: (fields[0] == "upgrader" ? [fields[1]] : []) + holding
        ).separatingCount()
    }

    private static func number(_ text: String?) throws -> Int64 {
        guard let number = text.flatMap({ Int64($0) }) else { throw Self.unreadable }
        return max(0, number)
    }

    private static func duration(_ text: String) throws -> Duration { .microseconds(try Self.number(text)) }

    private static func token(_ text: String?) throws -> FencingToken {
        FencingToken(rawValue: UInt64(try Self.number(text)))
    }
}
