// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import NIOCore

@testable import HoldfastNATS

extension Fuzzer {
    /// A session does the same however its input is split, and resumes a publisher exactly once.
    static let nats = Fuzzer(
        name: "nats",
        words: ["PING\r\n", "PONG\r\n", "+OK\r\n", #""tls_required":true,"#, "Timeout", "Invalid Subject"],
        seeds: {
            [
                #"INFO {"max_payload":1048576,"headers":true}"# + "\r\nPONG\r\nPONG\r\nPING\r\n", "+OK\r\nPONG\r\n",
                #"INFO {"connect_urls":["a:1","[::1]:2"],"nonce":"n"}"# + "\r\nPONG\r\nPONG\r\n",
                "MSG a.b 1 5\r\nhello\r\nMSG a 1 reply 0\r\n\r\n",
                "HMSG _INBOX.1 1 16 18\r\nNATS/1.0 503\r\n\r\nab\r\n",
                "-ERR 'Permissions Violation for Publish to a'\r\nPONG\r\n", "-ERR 'Authorization Violation'\r\n",
            ].map(\.bytes)
        },
        check: { input in
            let new = NATSSession<Int>(NATSConfiguration(), now: .uptimeNanoseconds(0))
            requireSameInPieces(input) { effects(of: $0, on: new) }
            requireSameInPieces(input) { pieces in
                let effects = effects(of: pieces, on: publishing)
                require(effects.count { $0.hasPrefix("resume") } == 1, "the publisher is not resumed once: \(effects)")
                return effects
            }
        }
    )

    /// Replies of JetStream are read or refused, and their times can be counted in nanoseconds.
    static let jetStream = Fuzzer(
        name: "jetstream",
        words: ["10005", "10054", "10077", "+01:00", "null"],
        seeds: {
            [
                #"{"message":{"subject":"$KV.a.b","seq":7,"data":"YWJj","time":"2025-11-23T16:13:27.123456789Z"}}"#,
                #"{"config":{"max_age":1,"max_msgs_per_subject":1},"state":{"last_seq":9,"first_ts":"0001-01-01T00:00:00Z"}}"#,
                #"{"error":{"code":400,"err_code":10071,"description":"wrong last sequence: 7"}}"#, #"{"seq":8}"#,
            ].map(\.bytes)
        },
        check: { input in
            guard let reply = try? JetStreamReply(NATSMessage(subject: "", isUnanswered: false, payload: input)) else {
                return
            }
            _ = reply.error?.error(about: "bucket")
            _ = (reply.message?.storedAt?.nanoseconds, reply.state?.firstTime.flatMap(JetStreamReply.time)?.nanoseconds)
        }
    )
}

/// A session that waits for the confirmation of a message.
private let publishing: NATSSession<Int> = {
    var session = NATSSession<Int>(NATSConfiguration(), now: .uptimeNanoseconds(0))
    _ = session.handle(.received(ByteBuffer(string: "INFO {}\r\nPONG\r\nPONG\r\n")))
    _ = session.handle(.publish([1], 1, deadline: .distantFuture))
    return session
}()

/// What a session does with a stream and its end.
private func effects(of pieces: [ArraySlice<UInt8>], on session: NATSSession<Int>) -> [String] {
    var session = session
    let effects = pieces.flatMap { session.handle(.received(ByteBuffer(bytes: $0))) }
    return (effects + session.handle(.lost(CacheError(.tierUnavailable, "lost")))).map { effect in
        switch effect {
        case .secure: "secure"
        case .listen: "listen"
        case .announce(let servers): "announce \(servers)"
        // The members of the login have no fixed order.
        case .write(let bytes): "write \(bytes.readableBytes)"
        case .deliver(let message): "deliver \(message.subject) \(message.isUnanswered) \(message.payload)"
        case .resume(_, let result): "resume \((try? result.get()) != nil)"
        case .close(let error): "close \(error.message)"
        }
    }
}
