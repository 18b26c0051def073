// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedisClient

@testable import HoldfastRedis

extension Fuzzer {
    /// Replies are the same however they are split and after they were written again; what interprets them never traps.
    static let redis = Fuzzer(
        name: "redis",
        words: [
            "$-1\r\n", "*-1\r\n", "*0\r\n", "NOAUTH ", "NOSCRIPT ", "LOADING ", "READONLY ", "CLUSTERDOWN ", "OOM ",
        ],
        seeds: { replies.map(\.bytes) + [info.bytes, "$\(info.utf8.count)\r\n\(info)\r\n".bytes] },
        check: { input in
            try requireSameInPieces(input, read: Reading.init)
            let replies = try Reading([input[...]]).replies
            require(try Reading([replies.flatMap(\.encoded)[...]]).replies == replies, "\(replies) have changed")
            // The input is also a string of its own, in which changes need no new length.
            for reply in replies + [.string(input)] { interpret(reply) }
            for greeting in [replies, Array(repeating: .string(input), count: 6)] {
                var handshake = Handshake(clusterNode)
                _ = try? handshake.receive(greeting)
            }
        }
    )
}

private let id = "000102030405060708090a0b0c0d0e0f"
private let holder =
    "+0123abcd\r\n+00112233aabbccdd-7\thost\t42\t17639000\tprogram\tlabel\r\n:17\r\n:250\r\n:9\r\n:0\r\n+x\r\n"
private let waiter = "+fedc3210\r\n:77\r\n$0\r\n\r\n+p4\r\n:50\r\n+b\r\n+00000000\r\n"
private let replies = [
    ":1763900000000123\r\n:0\r\n:-1\r\n+OK\r\n$-1\r\n", "*10\r\n:1\r\n:3\r\n:1500\r\n\(holder)",
    "*3\r\n:0\r\n*7\r\n\(holder)*7\r\n\(waiter)", "*2\r\n+y\r\n*3\r\n:0\r\n*7\r\n\(holder)*7\r\n\(waiter)",
    "*5\r\n:1\r\n+\(id)\r\n:1763900000000123\r\n+\(id)\r\n:-1000\r\n",
    "*2\r\n:17\r\n*2\r\n+hf:{x}:h\r\n+hf:{y/1}:h\r\n",
    "*2\r\n*4\r\n:0\r\n:9\r\n*2\r\n+a\r\n:7000\r\n*2\r\n+\r\n:7003\r\n*3\r\n:10\r\n:16\r\n*2\r\n+?\r\n:0\r\n",
    "*6\r\n+ip\r\n+127.0.0.1\r\n+port\r\n+6379\r\n+config-epoch\r\n+3\r\n", "c \(id) 250",
    "-MOVED 3999 127.0.0.1:6381\r\n-ASK 1 :70\r\n", "-NOPERM this user has no permissions to run the 'set' command\r\n",
    "-ERR Error running script (call to f_1): @user_script:1: WRONGTYPE Operation against a key\r\n",
]
private let info = """
    redis_version:7.0.15\r\nredis_mode:cluster\r\nrun_id:01\r\nserver_time_usec:1763900000000123\r\n\
    uptime_in_seconds:99\r\nmaxmemory_policy:noeviction\r\nrole:master\r\nconnected_slaves:1\r\nmin_slaves_good_slaves:1\r\n
    """

private let commands = LockCommands(prefix: "")
private let clusterNode: RedisConfiguration = {
    var configuration = RedisConfiguration()
    configuration.isClusterNode = true
    configuration.refusesLoneMaster = true
    return configuration
}()

/// The replies in a stream, up to the first bytes that are refused.
private struct Reading: Equatable {
    var replies: [RedisReply] = []
    var isRefused = false

    init(_ pieces: [ArraySlice<UInt8>]) throws {
        let reader = try ReplyReader()
        do {
            for piece in pieces { try piece.withUnsafeBytes { try reader.read($0, into: &self.replies) } }
        } catch {
            self.isRefused = true
        }
    }
}

private func interpret(_ reply: RedisReply) {
    let (answer, asked) = (RedisClient.Answer(reply: reply, isRepeat: true), RedisAddress(host: "h", port: 1))
    _ = try? ScriptReplies.acquire(reply, resource: "x")
    _ = try? ScriptReplies.convert(reply)
    _ = try? ScriptReplies.status(reply, of: "x")
    _ = try? ScriptReplies.handOver(answer)
    _ = try? ScriptReplies.renewals(reply, count: 3)
    _ = commands.statuses(["x", "y"]).understands(answer)
    _ = commands.force("x").understands(answer)
    _ = MasterReport(reply)
    switch reply {
    case .array: _ = try? SlotMap(reply, from: asked)
    case .error(let line): _ = (RedisErrorLine(line).error, ClusterRedirect(line, from: asked))
    case .string(let bytes):
        _ = ScriptReplies.signal(bytes)
        var uptime = ServerUptime()
        uptime.observe(ServerUptime.Report(info: bytes.text), at: .now)
    case .null, .integer, .status: break
    }
}

extension RedisReply {
    /// The reply in RESP2.
    fileprivate var encoded: [UInt8] {
        switch self {
        case .null: "$-1\r\n".bytes
        case .integer(let number): ":\(number)\r\n".bytes
        case .status(let text): "+\(text)\r\n".bytes
        case .error(let text): "-\(text)\r\n".bytes
        case .string(let bytes): "$\(bytes.count)\r\n".bytes + bytes + "\r\n".bytes
        case .array(let elements): "*\(elements.count)\r\n".bytes + elements.flatMap(\.encoded)
        }
    }
}
