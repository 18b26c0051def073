// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
package import HoldfastRedisClient
package import NIOCore

/// A key of a lock that is alone on the node that its slot leaves, and must be moved before a script can run.
///
/// While a slot migrates, its keys move one by one. Of a held lock, either the lock's key or its record can still be on
/// the old node. A free lock has only a record.
///
/// A record is copied and then deleted if the lock has neither several holders nor a queue. Nothing changes the record
/// meanwhile, because no script can run on the old node without the lock's key. The lock's key is moved in the same
/// way. Other libraries can change it meanwhile, and the copy expires when the original would have. If the client dies
/// between the two steps, a copy remains, which the next command for the lock removes.
package struct MigratingKey: Sendable, Hashable {
    /// The name of the key.
    package let key: String
    /// Its value.
    package let value: [UInt8]
    /// Its time to live in milliseconds; `nil` if it does not expire.
    package let ttl: Int64?
    /// Whether the key is the record.
    package let isRecord: Bool

    /// The time to live of a record whose token may not be in the high-water mark, in milliseconds.
    private static let recordTTL: Int64 = 172_800_000

    /// Deletes the key if it still has the copied value, and returns its time to live, which may have been renewed.
    private static let removal = """
        if redis.call('GET',KEYS[1])==ARGV[1] then \
        local left=redis.call('PTTL',KEYS[1]) redis.call('DEL',KEYS[1]) return left end
        """

    /// Sets the time to live of the copy if it still has the copied value.
    private static let renewal = "if redis.call('GET',KEYS[1])==ARGV[1] then redis.call('PEXPIRE',KEYS[1],ARGV[2]) end"

    /// Finds the key to move from the replies of the old node to `GET lock`, `PTTL lock` and `GET record`.
    ///
    /// - Returns: The key; `nil` if both or none of the keys are there, or if the lock has more keys.
    package init?(_ replies: [RedisReply], of keys: LockKeys) {
        guard replies.count == 3 else { return nil }
        switch (replies[0], replies[2]) {
        case (.error, .string(let record)):
            guard Self.isWhole(record) else { return nil }
            self.init(key: keys.record, value: record, ttl: Self.recordTTL, isRecord: true)
        case (.string(let secret), .error):
            guard let ttl = replies[1].number, ttl != 0 else { return nil }
            self.init(key: keys.lock, value: secret, ttl: ttl < 0 ? nil : ttl, isRecord: false)
        default: return nil
        }
    }

    private init(key: String, value: [UInt8], ttl: Int64?, isRecord: Bool) {
        (self.key, self.value, self.ttl, self.isRecord) = (key, value, ttl, isRecord)
    }

    /// Returns whether a lock has no keys besides its own and this record, so neither several holders nor a queue.
    package static func isWhole(_ record: [UInt8]) -> Bool {
        switch record.first {
        case UInt8(ascii: "F"), UInt8(ascii: "R"), UInt8(ascii: "H"): return true
        case UInt8(ascii: "G"):
            let fields = record.split(separator: UInt8(ascii: "|"), maxSplits: 14, omittingEmptySubsequences: false)
            return fields.count == 15 && fields[11].elementsEqual("0".utf8) && fields[13].isEmpty
        default: return false
        }
    }

    /// Moves the key to the other node.
    ///
    /// - Returns: Whether the key is on the other node now.
    fileprivate func move(
        from source: CommandConnection,
        to target: CommandConnection,
        record: String,
        by deadline: NIODeadline
    ) async -> Bool {
        let asking = CommandRequest.strings(["ASKING"])
        if !self.isRecord {
            // Without a record on either node, the holder uses another library, and the key is not moved.
            let found = await target.send(all: [asking, .strings(["EXISTS", record])], by: deadline)
            guard case .success(.integer(1))? = found.last else { return false }
        }
        let copied = await target.send(all: [asking, .command(self.copy)], by: deadline)
        switch copied.last {
        case .success(.null) where self.isRecord: break
        case .success(.null):
            // Another holder has the lock on the target, unless the value is the copy of a client that died before
            // deleting the original.
            let there = await target.send(all: [asking, .strings(["GET", self.key])], by: deadline)
            guard case .success(.string(self.value))? = there.last else { return false }
        case .success(.error), .failure, nil: return false
        case .success: break
        }
        let removed = await source.send(.command { self.run(Self.removal, encoder: &$0) }, by: deadline)
        if !self.isRecord, case .success(.integer(let ttl)) = removed, ttl > 0 {
            let renew = CommandRequest.command { encoder in
                self.run(Self.renewal, arguments: 1, encoder: &encoder)
                encoder.part(ttl)
            }
            _ = await target.send(all: [asking, renew], by: deadline)
        }
        return true
    }

    /// Writes a call of a script with the key and its value; the given number of arguments must follow.
    private func run(_ source: String, arguments: Int = 0, encoder: inout CommandEncoder) {
        encoder.begin(5 + arguments)
        for part in ["EVAL", source, "1", self.key] { encoder.part(part) }
        encoder.part(self.value)
    }

    private func copy(_ encoder: inout CommandEncoder) {
        encoder.begin(self.ttl == nil ? 4 : 6)
        encoder.part("SET")
        encoder.part(self.key)
        encoder.part(self.value)
        encoder.part("NX")
        if let ttl = self.ttl {
            encoder.part("PX")
            encoder.part(ttl)
        }
    }
}

extension LockKeys {
    /// Finds the node that has the lock while its slot migrates, and moves a key that is alone on the old node.
    ///
    /// - Parameters:
    ///   - source: The node that the slot leaves.
    ///   - deadline: The time limit.
    ///   - node: Returns a connection to another node.
    /// - Returns: The node. A free lock is on the node that the slot moves to.
    package func locate(
        migratingFrom source: CommandConnection,
        by deadline: NIODeadline,
        node: (ClusterRedirect) -> CommandConnection?
    ) async -> KeyLocation {
        let answers = await source.send(
            all: [.strings(["GET", self.lock]), .strings(["PTTL", self.lock]), .strings(["GET", self.record])],
            by: deadline
        )
        let replies = answers.compactMap { try? $0.get() }
        guard replies.count == 3 else { return .unknown }
        if case (.string, .string) = (replies[0], replies[2]) { return .source }
        let lines = replies.compactMap { if case .error(let line) = $0 { line } else { nil } }
        let redirects = lines.compactMap { ClusterRedirect($0, from: source.address) }
        guard let redirect = redirects.first, redirects.allSatisfy({ $0 == redirect && $0.isOnce }) else {
            return .unknown
        }
        if redirects.count == 3 {
            guard let target = node(redirect), await self.carryHighWaterMark(from: source, to: target, by: deadline)
            else { return .unknown }
            return .target(redirect)
        }
        guard let key = MigratingKey(replies, of: self), let target = node(redirect),
            await key.move(from: source, to: target, record: self.record, by: deadline)
        else { return .unknown }
        return .target(redirect)
    }

    /// Gives a lock without a record one with the highest token of its slot, which a script on the target cannot read.
    ///
    /// - Returns: Whether both nodes have answered.
    private func carryHighWaterMark(
        from source: CommandConnection,
        to target: CommandConnection,
        by deadline: NIODeadline
    ) async -> Bool {
        let (asking, read) = (CommandRequest.strings(["ASKING"]), ["GET", "hf:o:{\(self.slot.tag)}:token"])
        guard var mark = try? await source.send(.strings(read), by: deadline).get() else { return false }
        if case .error = mark {
            guard let moved = try? await target.send(all: [asking, .strings(read)], by: deadline).last?.get() else {
                return false
            }
            mark = moved
        }
        guard let token = mark.number, (1..<ScriptReplies.largest).contains(token) else { return true }
        // The record of a free lock; see `record.lua`.
        let write = ["SET", self.record, "G\(token)||0|0|0|0|0|0|0|0|0|0|0|||0||||", "NX", "PX", "60000"]
        return (try? await target.send(all: [asking, .strings(write)], by: deadline).last?.get()) != nil
    }
}
