// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
package import HoldfastRedisClient

/// Parses the replies of the lock scripts.
///
/// An unexpected reply, for example from a proxy, causes an error and never a crash.
package enum ScriptReplies {
    static let unreadable = LockError(
        .storeCorrupted,
        "the Redis server gave an unexpected reply to a lock script; check that it is Redis 6 or later and no proxy"
    )

    /// The largest integer that Lua represents exactly; as a token in µs, the year 2255.
    package static let largest: Int64 = 1 << 53

    /// Returns the fencing token of a grant.
    ///
    /// - Parameter number: The number, at least 1.
    /// - Returns: The token.
    /// - Throws: ``LockError`` for a number that is higher than any clock allows, because later tokens could not
    ///   increase.
    private static func token(_ number: Int64) throws(LockError) -> FencingToken {
        guard let token = UInt64(exactly: number), number <= Self.largest else {
            throw LockError(
                .storeCorrupted,
                """
                the Redis server gave a fencing token that no clock gives; set its clock right, and once nobody holds the lock \
                delete its record, hf:{NAME}:h
                """
            )
        }
        return FencingToken(rawValue: token)
    }

    static func number(_ reply: RedisReply) throws(LockError) -> Int64 {
        guard let number = reply.number else { throw Self.unreadable }
        return number
    }

    static func elements(_ reply: RedisReply, atLeast count: Int = 0) throws(LockError) -> [RedisReply] {
        guard let elements = reply.elements, elements.count >= count else { throw Self.unreadable }
        return elements
    }

    /// Parses a list of holders: `reference, owner, token, held for, remaining, accepting, mode` for each.
    static func holders(_ parts: ArraySlice<RedisReply>) throws(LockError) -> [Holder] {
        guard parts.count.isMultiple(of: 7) else { throw Self.unreadable }
        var holders: [Holder] = []
        for start in stride(from: parts.startIndex, to: parts.endIndex, by: 7) {
            holders.append(try Self.holder(parts[start..<(start + 7)]))
        }
        return holders
    }

    private static func holder(_ parts: ArraySlice<RedisReply>) throws(LockError) -> Holder {
        let parts = Array(parts)
        guard let reference = parts[0].text, let owner = parts[1].text, let token = parts[2].number,
            let held = parts[3].number, let remaining = parts[4].number, let accepting = parts[5].number,
            let mode = parts[6].text.flatMap(LockModeText.mode)
        else { throw Self.unreadable }
        let isOurs = !reference.isEmpty
        return Holder(
            reference: isOurs ? reference : nil,
            owner: OwnerID(line: owner),
            mode: mode,
            fencingToken: isOurs ? try? Self.token(token) : nil,
            heldFor: isOurs ? .microseconds(max(0, held)) : nil,
            remaining: remaining < 0 ? nil : .milliseconds(remaining),
            isAccepting: accepting == 1
        )
    }

    /// Parses a list of waiters: `reference, waited, owner, mode, priority, fairness, kept` for each.
    private static func waiters(_ parts: [RedisReply]) throws(LockError) -> [Waiter] {
        guard parts.count.isMultiple(of: 7) else { throw Self.unreadable }
        var waiters: [Waiter] = []
        for start in stride(from: 0, to: parts.count, by: 7) {
            guard let mode = parts[start + 3].text.flatMap(LockModeText.mode) else { throw Self.unreadable }
            waiters.append(
                Waiter(
                    reference: parts[start].text ?? "",
                    owner: parts[start + 2].text.flatMap { OwnerID(line: $0) },
                    mode: mode,
                    waitingFor: parts[start + 1].number.map { .microseconds(max(0, $0)) },
                    priority: parts[start + 4].number.flatMap { Int(exactly: $0) } ?? 0,
                    fairness: parts[start + 5].text == "b" ? .barging : .fair,
                    holding: LockModeText.references(parts[start + 6].text ?? "")
                ).standing(for: LockModeText.waitersInProcess(parts[start + 6].text ?? ""))
            )
        }
        return waiters
    }

    /// Parses the reply to an acquire request.
    package static func acquire(_ reply: RedisReply, resource: Resource) throws(LockError) -> AcquireReply {
        if case .integer(let number) = reply {
            if number > 0 { return .granted(try Self.token(number)) }
            if number == 0 { return .finished }
            guard number == -1 else { throw Self.unreadable }
            throw LockError(.limitReached, "\(Limits.maximumWaiters) requests wait for \(resource) already")
        }
        let (isWaiting, waiting) = try Self.waiting(reply)
        return isWaiting ? .waiting(waiting) : .busy(blockers: waiting.blockers)
    }

    /// Parses the reply to a conversion.
    package static func convert(_ reply: RedisReply) throws(LockError) -> ConvertReply {
        if case .integer(let number) = reply {
            return number > 0 ? .converted(try Self.token(number)) : .lost
        }
        let (isWaiting, waiting) = try Self.waiting(reply)
        return isWaiting ? .waiting(waiting) : .busy(blockers: waiting.blockers)
    }

    /// Returns the meaning of the number in the reply to a release.
    static func release(_ number: Int64, isRepeat: Bool) -> ReleaseReply {
        switch number {
        case 1: .released
        // The lock was released before. If the command was sent twice, its first copy did this.
        case 2: isRepeat ? .released : .alreadyLost
        // The server remembers only the last few releases of a lock.
        default: isRepeat ? .unknown : .alreadyLost
        }
    }

    /// Parses the reply to a release with hand-over: a number, or a list of it and `id, token | -pause, …`.
    static func handOver(_ answer: RedisClient.Answer) throws(LockError) -> LockCommands.HandOver {
        var holders: [(id: RequestID, token: FencingToken)] = []
        var next: (id: RequestID, pause: Duration)?
        let parts = answer.reply.elements ?? [answer.reply]
        guard !parts.count.isMultiple(of: 2) else { throw Self.unreadable }
        for index in stride(from: 1, to: parts.count, by: 2) {
            guard let id = parts[index].text.flatMap({ RequestID(secret: $0) }) else { throw Self.unreadable }
            let number = try Self.number(parts[index + 1])
            if number > 0 {
                holders.append((id, try Self.token(number)))
            } else {
                next = (id, Self.pause(number == .min ? .max : -number))
            }
        }
        let reply = Self.release(try Self.number(parts[0]), isRepeat: answer.isRepeat)
        return LockCommands.HandOver(reply: reply, isRepeat: answer.isRepeat, holders: holders, next: next)
    }

    /// Returns a pause from a reply, limited to one day.
    private static func pause(_ milliseconds: Int64) -> Duration {
        .milliseconds(min(max(0, milliseconds), 86_400_000))
    }

    /// Parses the replies to renewals, and ignores any additional ones.
    package static func renewals(_ reply: RedisReply, count: Int) throws(LockError) -> [RenewReply] {
        try Self.elements(reply, atLeast: count).prefix(count).map { reply in
            switch reply.number {
            case 0: .lost(.expired)
            case 1, 3, 5: .renewed(revokeRequested: false)
            case 2, 4, 6: .renewed(revokeRequested: true)
            default: .unknown
            }
        }
    }

    /// Parses `{1 waiting | 2 busy, position, check after, holder…}`, and returns whether the request waits.
    private static func waiting(_ reply: RedisReply) throws(LockError) -> (Bool, AcquireReply.Waiting) {
        let parts = try Self.elements(reply, atLeast: 3)
        let position = Int(truncatingIfNeeded: max(0, try Self.number(parts[1])))
        let capped = min(position, Limits.maximumWaiters)
        let spread = min(Limits.checkSpread * (capped + 1), Limits.maximumCheckSpread)
        let waiting = AcquireReply.Waiting(
            position: capped,
            checkAfter: .milliseconds(max(0, try Self.number(parts[2]))) + spread,
            blockers: try Self.holders(parts[3...])
        )
        return (try Self.number(parts[0]) == 1, waiting)
    }

    /// Parses the description of a resource.
    package static func status(_ reply: RedisReply, of resource: Resource) throws(LockError) -> ResourceStatus {
        let parts = try Self.elements(reply, atLeast: 3)
        let lockDelay = try Self.number(parts[0])
        return ResourceStatus(
            resource: resource,
            holders: try Self.holders(try Self.elements(parts[1])[...]),
            waiters: try Self.waiters(try Self.elements(parts[2])),
            restingFor: lockDelay > 0 ? .milliseconds(lockDelay) : nil
        )
    }

    /// Parses a message to this store: a letter, a request id, and for `c` a number of milliseconds.
    package static func signal(_ payload: [UInt8]) -> StoreSignal? {
        let words = String(decoding: payload, as: UTF8.self).split(separator: " ")
        guard words.count >= 2, let id = RequestID(secret: words[1]) else { return nil }
        switch words[0] {
        case "g": return .granted(id)
        case "l": return .lost(id, .forced)
        case "r": return .revokeRequested(id)
        case "c":
            guard words.count == 3, let milliseconds = Int64(words[2]) else { return nil }
            return .check(id, after: Self.pause(milliseconds))
        default: return nil
        }
    }
}
