// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedis
import Testing

@Suite("The choice among the slot maps of a cluster")
struct SlotMapVoteTests {
    private let before = Self.map(ofNodes: "a", "b", "c")
    private let afterFailover = Self.map(ofNodes: "a", "b", "d")
    private let foreign = Self.map(ofNodes: "x")
    private let down = Result<SlotMap, LockError>.failure(LockError(.storeUnavailable, "down"))

    /// Returns a map in which each node has an equal share; a name is both the host and the id.
    private static func map(ofNodes names: String...) -> Result<SlotMap, LockError> {
        let share = Int64(RedisSlot.count / names.count)
        let ranges = zip(Int64(0)..., names).map { index, name -> RedisReply in
            let node = RedisReply.array([.string(Array(name.utf8)), .integer(6379), .string(Array(name.utf8))])
            return .array([.integer(index * share), .integer((index + 1) * share - 1), node])
        }
        return Result { () throws(LockError) in try SlotMap(.array(ranges), from: RedisAddress(host: "asked", port: 1))
        }
    }

    private func vote(
        _ replies: [Result<SlotMap, LockError>],
        of voters: Int = 3,
        present: Result<SlotMap, LockError>?,
        isOfURL: Bool = false
    ) -> SlotMapVote {
        var vote = SlotMapVote(voters: voters, present: try? present?.get(), isOfURL: isOfURL)
        for reply in replies { vote.add(reply) }
        return vote
    }

    /// The hosts of the chosen masters, or the name of another outcome.
    private func result(of vote: SlotMapVote) -> String {
        switch vote.outcome {
        case .chosen(let map): map.masters.map(\.host).joined()
        case .askURL: "ask the URL"
        case .failed: "failed"
        }
    }

    @Test
    func `a node of another cluster is outvoted, also if it answers first and the others differ`() {
        #expect(!self.vote([self.foreign], present: self.before).isDecided)
        #expect(self.result(of: self.vote([self.foreign, self.before, self.before], present: nil)) == "abc")
        #expect(
            self.result(of: self.vote([self.foreign, self.before, self.afterFailover], present: self.before)) == "abd"
        )
        #expect(self.result(of: self.vote([self.foreign, self.before, self.down], present: self.before)) == "abc")
    }

    @Test
    func `a failover is followed without waiting for the silent master, and as soon as one survivor knows of it`() {
        let agreed = self.vote([self.afterFailover, self.afterFailover], present: self.before)
        #expect(agreed.isDecided && self.result(of: agreed) == "abd")
        #expect(
            self.result(of: self.vote([self.before, self.afterFailover, self.down], present: self.before)) == "abd"
        )
        #expect(self.vote([self.down, self.afterFailover], of: 2, present: self.before).isDecided)
    }

    @Test
    func `a master that is cut off does not bring the old map back`() {
        let replies = [self.before, self.afterFailover, self.afterFailover]
        #expect(self.result(of: self.vote(replies, present: self.afterFailover)) == "abd")
    }

    @Test
    func `only most nodes of the URL can choose another cluster`() {
        #expect(self.result(of: self.vote([self.foreign], of: 1, present: self.before)) == "ask the URL")
        let rebuilt = self.vote([self.foreign, self.foreign, self.down], present: self.before, isOfURL: true)
        #expect(self.result(of: rebuilt) == "x")
        let isolated = self.vote([self.foreign, self.down, self.down], present: self.before, isOfURL: true)
        #expect(self.result(of: isolated) == "failed")
    }

    @Test
    func `a new client does not guess between two clusters`() {
        #expect(self.result(of: self.vote([self.foreign, self.before], of: 2, present: nil)) == "failed")
    }
}
