// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
package import HoldfastRedisClient

/// Creates the commands that call the lock scripts, for the stores of one master and of a majority.
package struct LockCommands: Sendable {
    /// The maximum number of holders and waiters to read in one search for deadlocks.
    ///
    /// Reading them takes the server about 20 ms.
    private static let maximumWaitsRead = 5000
    /// The number of locks that a survey reads with one command, which occupies the server for 1 to 2 ms.
    static let locksPerSurvey = 32

    private let layout: LockKeys.Layout
    private let owners = OwnerText()
    fileprivate var prefix: String { self.layout.prefix }

    /// Creates commands for a store.
    ///
    /// - Parameters:
    ///   - prefix: The prefix of all keys of locks.
    ///   - isCluster: Whether the commands are for the nodes of a cluster.
    package init(prefix: String, isCluster: Bool = false) {
        self.layout = LockKeys.Layout(prefix: prefix, isCluster: isCluster)
    }

    /// Returns the keys of a lock.
    package func keys(of resource: Resource) -> LockKeys { LockKeys(of: resource, layout: self.layout) }

    // MARK: - Requests

    /// The options of an attempt to acquire a lock on one server.
    struct Attempt: Sendable {
        /// Whether to add the request to the queue.
        let queues: Bool
        /// The channel for messages about the request; empty for none.
        let channel: String
        /// The minimum tokens, if other servers may have issued tokens too; `nil` for a single server.
        var minimum: ObservedTokens.Minimum?
        /// The number of the attempt on one of several servers, from 1.
        var number: Int?
        /// Whether the server is one of a majority, which hands no lock over.
        var isVote = false
    }

    /// Acquires a lock or queues the request.
    func acquire(_ request: LockRequest, as attempt: Attempt) -> RedisCommand<AcquireReply> {
        var attempt = attempt
        attempt.number = attempt.minimum == nil ? nil : attempt.number ?? 1
        let script = attempt.minimum == nil ? LockScripts.acquire : LockScripts.acquireOnNode
        return self.request(request, as: attempt, script: script) {
            [resource = request.resource] answer throws(LockError) in
            try ScriptReplies.acquire(answer.reply, resource: resource)
        }
    }

    /// Releases the lock that an attempt has acquired on a server, and queues the request.
    func yield(_ request: LockRequest, as attempt: Attempt) -> RedisCommand<Bool> {
        self.request(request, as: attempt, script: LockScripts.yield) { answer throws(LockError) in
            try ScriptReplies.number(answer.reply) == 1
        }
    }

    func request<Reply>(
        _ request: LockRequest,
        as attempt: Attempt,
        script: RedisScript,
        read: @escaping @Sendable (RedisClient.Answer) throws(LockError) -> Reply
    ) -> RedisCommand<Reply> {
        let keys = self.keys(of: request.resource)
        let call = ScriptCall(script, keys: keys, isCluster: self.layout.isCluster) { [owners] encoder in
            let lease = request.lease.millisecondsRoundedUp
            encoder.part(request.id)
            encoder.part(lease)
            let owner = owners.text(of: request.owner)
            encoder.part(textBytes: attempt.channel.utf8.count + owner.maximumLength, numbers: 6) { part in
                part.character("|")
                part.decimal(lease)
                part.character("|")
                part.decimal(request.lockDelay.millisecondsRoundedUp)
                part.character("|")
                part.text(attempt.channel)
                part.character("|")
                owner.write(to: &part)
            }
            LockModeText.write(optionsOf: request, as: attempt, to: &encoder)
            if let minimum = attempt.minimum {
                encoder.part(minimum.new)
                encoder.part(minimum.accepted)
            }
            if let number = attempt.number { encoder.part(Int64(number)) }
        }
        return RedisCommand(destination: .keys(keys), request: .call(call), read: read)
    }

    /// Ends a request in any state.
    ///
    /// Here and in the following functions, the minimum applies to the token of the next holder. It is needed if
    /// another server may have issued tokens that this one does not know.
    package func withdraw(_ request: GrantKey, minimumToken: Int64? = nil) -> RedisCommand<WithdrawReply> {
        self.call(LockScripts.withdraw, for: request.resource, minimumToken: minimumToken) { encoder in
            encoder.part(request.id)
        } read: { answer throws(LockError) in
            switch try ScriptReplies.number(answer.reply) {
            case 1: .withdrawn
            case 2: .released
            default: .notFound
            }
        }
    }

    // MARK: - Grants

    /// Renews grants, on a cluster of a single slot.
    package func renew(_ renewals: [Renewal], minimumToken: Int64? = nil) -> RedisCommand<[RenewReply]> {
        self.renew(renewals, minimumToken: minimumToken) { answer throws(LockError) in
            try ScriptReplies.renewals(answer.reply, count: renewals.count)
        }
    }

    /// Renews grants on one server of a majority, which need not know their tokens.
    func renewOnNode(_ renewals: [Renewal]) -> RedisCommand<[RenewVote]> {
        let anyToken = renewals.map { Renewal(key: $0.key, lease: $0.lease, mode: $0.mode, fencingToken: nil) }
        return self.renew(anyToken, minimumToken: nil) { answer throws(LockError) in
            let replies = try ScriptReplies.renewals(answer.reply, count: renewals.count)
            return zip(replies, try ScriptReplies.elements(answer.reply)).map { reply, code in
                RenewVote(
                    reply: reply,
                    isExclusive: code.number == 1 || code.number == 2,
                    blocksMoreThanStated: code.number == 5 || code.number == 6
                )
            }
        }
    }

    private func renew<Reply>(
        _ renewals: [Renewal],
        minimumToken: Int64?,
        read: @escaping @Sendable (RedisClient.Answer) throws(LockError) -> Reply
    ) -> RedisCommand<Reply> {
        let keys = renewals.map { self.keys(of: $0.key.resource) }
        return RedisCommand(destination: self.destination(of: keys)) { encoder, isKnown in
            LockScripts.renew.begin(
                &encoder,
                keys: keys.reduce(0) { $0 + $1.count(encoder.keyEncoding) },
                arguments: 4 * renewals.count + (minimumToken == nil ? 0 : 1),
                isKnown: isKnown
            )
            for key in keys { key.encode(&encoder) }
            for renewal in renewals {
                encoder.part(renewal.key.id)
                encoder.part(max(1, renewal.lease.millisecondsRoundedUp))
                encoder.part(renewal.mode.map(LockModeText.text) ?? "")
                encoder.part(Int64(clamping: renewal.fencingToken?.rawValue ?? 0))
            }
            if let minimumToken { encoder.part(minimumToken) }
        } read: { answer throws(LockError) in
            try read(answer)
        }
    }

    /// Releases a lock.
    package func release(_ grant: GrantKey, minimumToken: Int64? = nil) -> RedisCommand<ReleaseReply> {
        self.call(LockScripts.release, for: grant.resource, minimumToken: minimumToken) { encoder in
            encoder.part(grant.id)
        } read: { answer throws(LockError) in
            ScriptReplies.release(try ScriptReplies.number(answer.reply), isRepeat: answer.isRepeat)
        }
    }

    /// The result of a release by a store that notifies its own waiting requests.
    package struct HandOver: Sendable {
        let reply: ReleaseReply
        /// Whether the command was sent twice.
        let isRepeat: Bool
        /// The new holders.
        let holders: [(id: RequestID, token: FencingToken)]
        /// The next request in the queue, and the pause after which it should ask.
        let next: (id: RequestID, pause: Duration)?
    }

    /// Releases a lock, and grants it to waiting requests of the same store; see `hand-over.lua`.
    package func handOver(_ grant: GrantKey, channel: String) -> RedisCommand<HandOver> {
        self.call(LockScripts.handOver, for: grant.resource) { encoder in
            encoder.part(grant.id)
            encoder.part(channel)
        } read: { answer throws(LockError) in
            try ScriptReplies.handOver(answer)
        }
    }

    /// Raises the token of a holder, and returns whether the request holds the lock.
    package func lift(_ grant: GrantKey, to token: FencingToken) -> RedisCommand<Bool> {
        self.call(LockScripts.lift, for: grant.resource) { encoder in
            encoder.part(grant.id)
            encoder.part(Int64(clamping: token.rawValue))
        } read: { answer throws(LockError) in
            try ScriptReplies.number(answer.reply) == 1
        }
    }

    /// Replaces the description of a holder and the channel of its messages, and returns whether the request holds the lock.
    package func renameHolder(of grant: GrantKey, to owner: OwnerID, channel: String) -> RedisCommand<Bool> {
        self.call(LockScripts.rename, for: grant.resource) { encoder in
            encoder.part(grant.id)
            encoder.part(owner.line)
            encoder.part(channel)
        } read: { answer throws(LockError) in
            try ScriptReplies.number(answer.reply) == 1
        }
    }

    /// How a conversion waits for other holders.
    package enum Waiting: String, Sendable {
        /// The conversion does not wait.
        case none = "f"
        /// The conversion waits for a message.
        case listening = "q"
        /// The conversion waits by polling.
        case polling = "p"
    }

    /// The result of a conversion.
    package enum Converted: Sendable {
        case reply(ConvertReply)
        /// The server has already received a later conversion, with this number.
        case outdated(by: Int64)
    }

    /// Changes the mode of a grant.
    ///
    /// - Parameters:
    ///   - conversion: The grant and its new mode.
    ///   - number: The number of the conversion, higher than those of all earlier ones of this grant, so that a late
    ///     copy cannot undo a later conversion.
    ///   - waiting: How the conversion waits for other holders.
    ///   - minimumToken: The minimum of new tokens.
    /// - Returns: The command.
    package func convert(
        _ conversion: Conversion,
        number: Int64,
        waiting: Waiting,
        minimumToken: Int64? = nil
    ) -> RedisCommand<Converted> {
        self.call(LockScripts.convert, for: conversion.key.resource, minimumToken: minimumToken) { encoder in
            encoder.part(conversion.key.id)
            encoder.part(LockModeText.text(of: conversion.mode))
            encoder.part(waiting.rawValue)
            encoder.part(LockModeText.text(of: conversion.holding))
            encoder.part(number)
        } read: { answer throws(LockError) in
            if case .integer(let number) = answer.reply, number < 0 { return .outdated(by: -max(number, -.max)) }
            return .reply(try ScriptReplies.convert(answer.reply))
        }
    }

    // MARK: - Operators

    /// Asks the holders to release a lock.
    package func revoke(_ resource: Resource) -> RedisCommand<RevokeReply> {
        self.call(LockScripts.revoke, for: resource) { answer throws(LockError) in
            let parts = try ScriptReplies.elements(answer.reply, atLeast: 1)
            let reached = try ScriptReplies.number(parts[0])
            return RevokeReply(asked: try ScriptReplies.holders(parts[1...]), reached: reached > 0 ? 1 : 0)
        }
    }

    /// Takes a lock from its holders.
    package func force(_ resource: Resource, minimumToken: Int64? = nil) -> RedisCommand<[Holder]> {
        var command = self.call(LockScripts.force, for: resource, minimumToken: minimumToken) {
            answer throws(LockError) in
            try ScriptReplies.holders(try ScriptReplies.elements(answer.reply)[...])
        }
        // A second copy of the command could remove the next holder too.
        command.isRepeatable = false
        return command
    }

    /// Describes one or more resources, in order; on a cluster, all must be in one slot.
    package func statuses(_ resources: [Resource]) -> RedisCommand<[ResourceStatus]> {
        self.statuses(resources) { reply, resource throws(LockError) in try ScriptReplies.status(reply, of: resource) }
    }

    /// Does the same, and reads the clock of the server.
    func timedStatuses(_ resources: [Resource]) -> RedisCommand<[TimedStatus]> {
        self.statuses(resources) { reply, resource throws(LockError) in try TimedStatus(reply, of: resource) }
    }

    private func statuses<Status>(
        _ resources: [Resource],
        read: @escaping @Sendable (RedisReply, Resource) throws(LockError) -> Status
    ) -> RedisCommand<[Status]> {
        let keys = resources.map { self.keys(of: $0) }
        return RedisCommand(destination: self.destination(of: keys)) { encoder, isKnown in
            let count = keys.reduce(0) { $0 + $1.count(encoder.keyEncoding) }
            LockScripts.status.begin(&encoder, keys: count, arguments: 0, isKnown: isKnown)
            for key in keys { key.encode(&encoder) }
        } read: { answer throws(LockError) in
            var statuses: [Status] = []
            let replies = try ScriptReplies.elements(answer.reply, atLeast: resources.count)
            for (resource, reply) in zip(resources, replies) {
                statuses.append(try read(reply, resource))
            }
            return statuses
        }
    }

    /// Resources with a record, and the cursor of the next page; 0 on the last one.
    package typealias ScanPage = (found: [Resource], next: UInt64)

    /// Describes the locks that an owner waits for, and those that their holders wait for.
    package func waits(of owner: OwnerID, for resource: Resource) -> RedisCommand<[ResourceStatus]> {
        let prefix = self.prefix
        return self.call(LockScripts.waits, for: resource) { encoder in
            encoder.part(owner.id)
            encoder.part(prefix)
            encoder.part(Int64(Limits.maximumWaitGraph))
            encoder.part(Int64(Self.maximumWaitsRead))
        } read: { answer throws(LockError) in
            let parts = try ScriptReplies.elements(answer.reply)
            var statuses: [ResourceStatus] = []
            for index in stride(from: 0, to: parts.count - 1, by: 2) {
                guard let name = parts[index].text else { throw ScriptReplies.unreadable }
                // Stores with other prefixes write to the same set. Ignore names that are invalid here.
                guard let resource = try? Resource(String(name.dropFirst(prefix.count))) else { continue }
                statuses.append(try ScriptReplies.status(parts[index + 1], of: resource))
            }
            return statuses
        }
    }

    /// Records that an owner waits for a lock, as the first step of `waits.lua` does.
    func recordWait(of owner: OwnerID, for resource: Resource) -> RedisCommand<Void> {
        let index = WaitIndex(of: owner.id)
        let command = ["EVAL", WaitIndex.add, "1", index.key, self.prefix + resource.name]
        return RedisCommand(destination: index.destination) { encoder, _ in
            encoder.command(command)
        } read: { _ in
        }
    }

    private func destination(of keys: [LockKeys]) -> RedisClient.Destination {
        guard let first = keys.first else { return .any }
        return keys.count == 1 || !self.layout.isCluster ? .keys(first) : .severalKeys(in: first.slot)
    }

    /// Creates a call of a script for one lock, with the minimum of new tokens as the last argument if there is one.
    private func call<Reply>(
        _ script: RedisScript,
        for resource: Resource,
        minimumToken: Int64? = nil,
        encode: @escaping @Sendable (inout CommandEncoder) -> Void = { _ in },
        read: @escaping @Sendable (RedisClient.Answer) throws(LockError) -> Reply
    ) -> RedisCommand<Reply> {
        let keys = self.keys(of: resource)
        let isCluster = self.layout.isCluster
        let call: ScriptCall
        if let minimumToken {
            call = ScriptCall(script, keys: keys, isCluster: isCluster, extraArguments: 1) { encoder in
                encode(&encoder)
                encoder.part(minimumToken)
            }
        } else {
            call = ScriptCall(script, keys: keys, isCluster: isCluster, encodeArguments: encode)
        }
        return RedisCommand(destination: .keys(keys), request: .call(call), read: read)
    }
}

extension RedisClient {
    /// The maximum number of `SCAN` commands for one page, so that a page ends even if few of many keys are locks.
    private static let scansPerPage = 16

    /// Scans some of the keys of the server, in several round trips.
    ///
    /// - Parameters:
    ///   - pattern: The pattern of the names.
    ///   - kind: The keys to look for.
    ///   - commands: The commands of the store.
    ///   - position: The cursor; 0 for the first page.
    ///   - destination: The node of a cluster.
    /// - Returns: Resources with a record, without duplicates, and the cursor of the next page; 0 on the last one.
    /// - Throws: ``LockError``.
    func scan(
        _ pattern: ResourcePattern,
        for kind: LockKeys.Kind = .record,
        with commands: LockCommands,
        from position: UInt64,
        on destination: Destination = .any
    ) async throws(LockError) -> LockCommands.ScanPage {
        let glob = LockKeys.recordGlob(pattern, prefix: commands.prefix, kind: kind)
        var position = position
        var found: Set<Resource> = []
        for _ in 0..<Self.scansPerPage {
            let page = try await self.scan(matching: glob, from: position, on: destination)
            let resources = page.keys.compactMap { key in
                LockKeys.resource(ofRecord: String(decoding: key, as: UTF8.self), prefix: commands.prefix, kind: kind)
            }
            found.formUnion(resources.filter(pattern.matches))
            position = page.next
            if position == 0 || found.count >= Limits.maximumSurveyPage / 2 { break }
        }
        return (found.sorted(), position)
    }
}
