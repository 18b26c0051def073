// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedisClient

/// The commands with which a server of a majority tells how long ago it was emptied; see `emptied.lua`.
extension LockCommands {
    /// The reply of a server of a majority to a request.
    struct Vote: Sendable {
        let reply: AcquireReply
        /// For a grant, the time since the server was emptied; `nil` if that has not happened within a day.
        let sinceEmptied: Duration?
    }

    /// Acquires a lock or queues the request.
    func vote(on request: LockRequest, as attempt: Attempt) -> RedisCommand<Vote> {
        self.request(request, as: attempt, script: LockScripts.vote) {
            [resource = request.resource] answer throws(LockError) in
            guard let parts = answer.reply.elements, parts.count == 2 else {
                return Vote(reply: try ScriptReplies.acquire(answer.reply, resource: resource), sinceEmptied: nil)
            }
            return Vote(
                reply: try ScriptReplies.acquire(parts[0], resource: resource),
                sinceEmptied: Self.time(milliseconds: try ScriptReplies.number(parts[1]))
            )
        }
    }

    /// Reads the time since the server was emptied; `nil` if that has not happened within a day.
    func timeSinceEmptied() -> RedisCommand<Duration?> {
        RedisCommand { encoder, isKnown in
            LockScripts.emptied.begin(&encoder, keys: 0, arguments: 0, isKnown: isKnown)
        } read: { answer in
            answer.reply.number.map(Self.time)
        }
    }

    private static func time(milliseconds: Int64) -> Duration {
        min(.milliseconds(max(0, milliseconds)), RedisQuorumConfiguration.restartGuards.upperBound)
    }
}
