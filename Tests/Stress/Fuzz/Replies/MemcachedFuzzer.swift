// SPDX-License-Identifier: Apache-2.0

import NIOCore

@testable import HoldfastMemcached

extension Fuzzer {
    /// Replies are the same however they are split, and no value exceeds the limit. The first byte chooses the command.
    static let memcached = Fuzzer(
        name: "memcached",
        words: ["SERVER_ERROR ", "CLIENT_ERROR ", "ERROR", "BUSY", "unauthenticated", "END\r\n"],
        seeds: {
            [
                "\0VA 3 c17 f3758096384 t60 W\r\nabc\r\nHD c18 t-1 Z X\r\nEN\r\nNS\r\nEX\r\nNF\r\nMN\r\n",
                "\0SERVER_ERROR out of memory\r\nCLIENT_ERROR bad data chunk\r\n", "\u{1}VERSION 1.6.18\r\n",
                "\u{2}STAT pid 7\r\nSTAT uptime 99\r\nSTAT time 1763900000\r\nEND\r\n",
                "\u{3}OK\r\nkey=a%20b exp=-1 la=1\nkey=c\nEND\r\n",
                "\u{4}STORED\r\nCLIENT_ERROR authentication failure\r\n",
            ].map(\.bytes)
        },
        check: { input in
            let forms: [ReplyParser.Form] = [.meta, .version, .statistics, .keys { _ in }, .login]
            let form = forms[Int(input.first ?? 0) % forms.count]
            requireSameInPieces(Array(input.dropFirst())) { replies(in: $0, as: form) }
        }
    )
}

/// The replies in a stream, and `nil` for the first bytes that are refused.
private func replies(in pieces: [ArraySlice<UInt8>], as form: ReplyParser.Form) -> [MemcachedReply?] {
    let limit = 100
    var (parser, replies) = (ReplyParser(maximumValue: limit), [MemcachedReply?]())
    for piece in pieces {
        parser.append(ByteBuffer(bytes: piece))
        do {
            while let reply = try parser.next(form) {
                require(reply.value?.readableBytes ?? 0 <= limit, "a value exceeds the limit")
                _ = MemcachedProcess.Version(reply.text)
                if !reply.statistics.isEmpty {
                    _ = try? MemcachedProcess(version: "1.6.18", statistics: reply.statistics)
                }
                replies.append(reply)
            }
        } catch {
            return replies + [nil]
        }
    }
    return replies
}
