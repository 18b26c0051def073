// SPDX-License-Identifier: Apache-2.0

import HoldfastRedisClient
import NIOCore
import Testing

@Suite
struct CommandStatisticsTests {
    private static func time(_ milliseconds: Int64) -> NIODeadline {
        .uptimeNanoseconds(0) + .milliseconds(milliseconds)
    }

    private static func add(_ parts: [String], to pending: inout PendingCommands<Int>) {
        let isAdded = pending.add(.strings(parts), for: 0, by: .distantFuture)
        #expect(isAdded)
    }

    @Test
    func `each command is counted with its bytes and the time until its reply`() {
        var pending = PendingCommands<Int>(measuring: true)
        Self.add(["GET", "a"], to: &pending)
        Self.add(["EvalSha", "0123", "0"], to: &pending)
        let batch = pending.takeBatch(at: Self.time(10))
        #expect(batch?.readableBytes == 20 + 34)
        Self.add(["GET", "b"], to: &pending)
        _ = pending.takeBatch(at: Self.time(12))

        let statistics = RedisCommandStatistics()
        func count(_ replies: [RedisReply], at milliseconds: Int64) {
            let commands = pending.takeMeasured(replies.count)
            let recipients = pending.answered(replies.count)
            #expect(recipients?.count == replies.count)
            statistics.count(zip(commands, replies).map { (command: $0, reply: $1) }, at: Self.time(milliseconds))
        }
        count([.string([1, 2, 3])], at: 11)
        count([.array([.integer(-7), .null, .status("OK")]), .error("ERR no")], at: 15)

        let get = statistics.commands["get"]
        #expect(get?.replies == 2 && get?.errors == 1 && get?.sentBytes == 40)
        // `$3\r\n123\r\n` and `-ERR no\r\n`
        #expect(get?.receivedBytes == 9 + 9)
        #expect(get?.time == .milliseconds(4) && get?.longestTime == .milliseconds(3))
        // `*3\r\n:-7\r\n$-1\r\n+OK\r\n`
        #expect(statistics.commands["evalsha"]?.receivedBytes == 4 + 5 + 5 + 5)
        #expect(statistics.commands.count == 2)
    }

    @Test
    func `commands whose replies were lost with the connection are not counted`() {
        var pending = PendingCommands<Int>(measuring: true)
        Self.add(["GET", "a"], to: &pending)
        _ = pending.takeBatch(at: Self.time(0))
        let lost = pending.connectionLost()
        #expect(lost == [0])
        Self.add(["SET", "a", "b"], to: &pending)
        _ = pending.takeBatch(at: Self.time(1))
        let commands = pending.takeMeasured(1)
        #expect(commands.map(\.name) == ["set"])
    }
}
