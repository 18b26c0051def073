// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting

/// A request to the service.
struct ShopRequest: Sendable {
    var method = "GET"
    let path: String
    /// The rows that the answer must have.
    var rows: [History.RowID] = []
    /// The user and the session of a client that is logged in.
    var login: (user: Int, session: String)?
    /// The idempotency key of a payment, or the id of a message.
    var key: String?
    /// The account that a payment charges.
    var account: Int?
    /// Whether it needs something that was made to hang or to fail.
    var mayFail = false

    /// The name of the requests whose times can be compared with each other.
    var kind: String { self.rows.isEmpty ? "calls of /\(self.path.dropFirst().prefix { $0 != "/" })" : "reads" }
    /// Whether it waits for the tasks of a job, which can rightly take long.
    var belongsToBatch: Bool { ["/restocking", "/floor-plan"].contains(self.path) }

    static func payment(_ number: Int, from account: Int) -> ShopRequest {
        let key = "payment-\(number)"
        return ShopRequest(method: "POST", path: "/payments/\(account)/\(key)", key: key, account: account)
    }

    static func message(_ number: Int) -> ShopRequest {
        ShopRequest(method: "POST", path: "/messages/message-\(number)", key: "message-\(number)")
    }

    func text(id: Int) -> String {
        let headers = [
            "Host: shop", "Connection: close", "Content-Length: 0", "X-Request-ID: \(id)",
            self.login.map { "Cookie: SESSION_ID=\($0.session)" }, self.key.map { "Idempotency-Key: \($0)" },
        ]
        return "\(self.method) \(self.path) HTTP/1.1\r\n" + headers.compactMap { $0.map { "\($0)\r\n" } }.joined()
            + "\r\n"
    }
}

/// The answer to a request that has a connection of its own, as from a load balancer.
struct HTTPAnswer: Sendable {
    let status: Int
    let asksForRetry: Bool
    let body: Data

    var text: String { String(decoding: self.body, as: UTF8.self) }

    /// Sends a request, and closes the connection if the whole answer has not come in time.
    ///
    /// It blocks a thread of its own: a client library that is not optimised would take the processor from the service.
    static func to(_ request: String, port: UInt16, within patience: Double) async -> HTTPAnswer? {
        await withCheckedContinuation { caller in
            Thread.detachNewThread {
                caller.resume(returning: HTTPAnswer(Self.exchange(request, port: port, until: History.now + patience)))
            }
        }
    }

    static func to(get path: String, port: UInt16) async -> HTTPAnswer? {
        await Self.to("GET \(path) HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n\r\n", port: port, within: 5)
    }

    private init?(_ bytes: Data?) {
        guard let bytes, let gap = bytes.range(of: Data("\r\n\r\n".utf8)),
            let status = Int(String(decoding: bytes.dropFirst(9).prefix(3), as: UTF8.self))
        else { return nil }
        self.status = status
        self.asksForRetry =
            status >= 400 && String(decoding: bytes[..<gap.lowerBound], as: UTF8.self).contains("Retry-After")
        self.body = Data(bytes[gap.upperBound...])
    }

    private static func exchange(_ request: String, port: UInt16, until end: Double) -> Data? {
        guard let socket = try? LoopbackSocket.connection(to: port) else { return nil }
        defer { close(socket) }
        guard SystemSocket.sendAll(Array(request.utf8), on: socket) else { return nil }
        var (answer, chunk) = (Data(), Data(count: 8192))
        var readable = pollfd(fd: socket, events: Int16(POLLIN), revents: 0)
        while poll(&readable, 1, Int32(max(0, end - History.now) * 1000)) == 1 {
            let count = chunk.withUnsafeMutableBytes { recv(socket, $0.baseAddress, $0.count, 0) }
            guard count > 0 else { return answer }
            answer += chunk.prefix(count)
        }
        return nil
    }
}
