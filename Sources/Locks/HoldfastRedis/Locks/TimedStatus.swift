// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedisClient

/// The state of a lock, and the time of its server at which it was read.
struct TimedStatus: Sendable {
    let status: ResourceStatus
    private let time: Duration

    init(_ reply: RedisReply, of resource: Resource) throws(LockError) {
        self.status = try ScriptReplies.status(reply, of: resource)
        self.time = .microseconds(try ScriptReplies.number(try ScriptReplies.elements(reply, atLeast: 4)[3]))
    }

    /// Returns states whose waiting times end at one moment, so that all readers agree on the youngest request.
    static func aligned(_ readings: some Collection<TimedStatus>) -> [ResourceStatus] {
        let latest = readings.map(\.time).max() ?? .zero
        return readings.map { reading in
            var status = reading.status
            for index in status.waiters.indices { status.waiters[index].waitingFor? += latest - reading.time }
            return status
        }
    }
}
