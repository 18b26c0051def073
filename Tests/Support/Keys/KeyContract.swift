// SPDX-License-Identifier: Apache-2.0

#if HTTPClient || Vapor
import AsyncHTTPClient
import CZlib
package import NIOCore
import NIOHTTP1
import NIOPosix
import Testing

/// Checks that the routes of a running server behave the same with an `Idempotency-Key` and without.
///
/// The server has these routes for `POST`, behind its middleware for keys:
///
/// - `default`, `small` and `large` collect the body within 16 KiB, 1 KiB and 10 MiB, and `stream` reads it in chunks. They
///   answer 201 with the header `Location` and ``summary(of:)``.
/// - `declined` throws the framework's error with status 402 and the message `declined`.
///
/// The closure that names the client throws the error with status 401 for a request with the header `Stranger`.
///
/// An outer middleware turns each error into a response with its status, whose body is `own` and its message.
package struct KeyContract: Sendable {
    /// How a body is sent.
    package enum Framing: CaseIterable, Sendable { case length, chunks, gzip }

    private struct Answer: Equatable {
        var status: UInt
        var headers: [String]
        var body: String
    }

    private let port: Int

    package init(port: Int) { self.port = port }

    /// What a route answers to a body.
    package static func summary(of body: ByteBuffer) -> String {
        "\(body.readableBytes) bytes, \(body.withUnsafeReadableBytes { Self.checksum(of: $0) })"
    }

    /// The first request with a key gets what it gets without one, a repeat the same, and another body 422.
    package func compareWithAndWithoutKey() async throws {
        var statuses: Set<UInt> = []
        for route in ["default", "small", "large", "stream", "declined"] {
            for size in [1, 900, 4000, 16_384, 20_000, 300_000] + (route == "large" ? [2_200_000] : []) {
                // Vapor applies no limit to a body that happens to arrive in one piece.
                let dependsOnPackets = ["default", "small"].contains(route) && (1000...100_000).contains(size)
                for framing in dependsOnPackets ? [.chunks] : Framing.allCases {
                    let key = "\(route)-\(size)-\(framing)"
                    let body = [UInt8](repeating: 1, count: size)
                    let plain = try await self.post(body, as: framing, to: route, key: nil)
                    #expect(try await self.post(body, as: framing, to: route, key: key) == plain, "\(key)")
                    let again = try await self.post(body, as: framing, to: route, key: key)
                    #expect(again.status == plain.status && (again.body == plain.body || plain.status == 413), "\(key)")
                    let other = try await self.post(body.dropLast() + [2], as: framing, to: route, key: key)
                    #expect(other.status == 422, "\(key)")
                    statuses.insert(plain.status)
                }
            }
        }
        #expect(statuses == [201, 402, 413])
    }

    /// A repeat succeeds while the first upload is silent, and a body above the limit of the middleware is refused.
    package func stallAndExceed() async throws {
        let body = [UInt8](repeating: 1, count: 3 << 20)
        let (chunks, upload) = AsyncStream<ByteBuffer>.makeStream()
        var request = self.request(to: "large", key: "stalls")
        request.body = .stream(chunks, length: .known(Int64(body.count)))
        upload.yield(ByteBuffer(bytes: body.prefix(20_000)))
        async let first = self.send(request)
        // Nothing shows that the server has the beginning; without it, the check is only weaker.
        try await Task.sleep(for: .milliseconds(300))
        #expect(try await self.post(body, as: .length, to: "large", key: "stalls").status == 201)
        upload.yield(ByteBuffer(bytes: body.dropFirst(20_000)))
        upload.finish()
        #expect(try await first.headers.contains("idempotent-replayed: true"))

        let huge = try await self.post(
            [UInt8](repeating: 1, count: 16 << 20 + 1),
            as: .length,
            to: "stream",
            key: "huge"
        )
        #expect(huge.status == 413 && huge.body.contains("Idempotency-Key"))
    }

    /// Of five unfinished uploads of 15 MiB, at most three are kept, and a payment passes beside them.
    package func exceedBudget() async throws {
        let size = 15 << 20
        let uploads = (0..<5).map { _ in AsyncStream<ByteBuffer>.makeStream() }
        let statuses = try await withThrowingTaskGroup(of: UInt.self) { group in
            for (number, upload) in uploads.enumerated() {
                group.addTask { try await self.status(ofUpload: upload.stream, size: size, key: "parked-\(number)") }
                upload.continuation.yield(ByteBuffer(repeating: 1, count: size - 1))
            }
            var statuses = [try await group.next(), try await group.next()]
            #expect(try await self.post([1], as: .length, to: "default", key: "small").status == 201)
            for upload in uploads { upload.continuation.yield(ByteBuffer(repeating: 1, count: 1)) }
            for try await status in group { statuses.append(status) }
            return statuses
        }
        #expect(statuses.prefix(2) == [503, 503] && statuses.contains(201))
        let body = [UInt8](repeating: 1, count: size)
        #expect(try await self.post(body, as: .length, to: "stream", key: "afterwards").status == 201)
    }

    /// Returns the status as soon as it arrives, which an HTTP client does not before the end of its upload.
    private func status(ofUpload chunks: AsyncStream<ByteBuffer>, size: Int, key: String) async throws -> UInt {
        try await self.connect().executeThenClose { replies, upload in
            let head =
                "POST /stream HTTP/1.1\r\nHost: shop\r\nIdempotency-Key: \(key)\r\nContent-Length: \(size)\r\n\r\n"
            try await upload.write(ByteBuffer(string: head))
            async let _ = upload.write(contentsOf: chunks)
            let reply = try await replies.first { _ in true }.map { String(buffer: $0) } ?? ""
            return UInt(reply.dropFirst("HTTP/1.1 ".count).prefix(3)) ?? 0
        }
    }

    private func connect() async throws -> NIOAsyncChannel<ByteBuffer, ByteBuffer> {
        try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .connect(host: "localhost", port: self.port) { channel in
                channel.eventLoop.makeCompletedFuture { try NIOAsyncChannel(wrappingChannelSynchronously: channel) }
            }
    }

    /// A caller whom the application does not know is refused before the end of its upload.
    package func refuseStranger() async throws {
        let channel = try await self.connect()
        try await channel.executeThenClose { replies, upload in
            let head = "POST /large HTTP/1.1\r\nHost: shop\r\nStranger: yes\r\nIdempotency-Key: a\r\n"
            try await upload.write(ByteBuffer(string: head + "Content-Length: 1000000\r\n\r\nthe beginning"))
            let limit = channel.channel.eventLoop.scheduleTask(in: .seconds(60)) { channel.channel.close(promise: nil) }
            defer { limit.cancel() }
            let reply = try await replies.first { _ in true }.map { String(buffer: $0) }
            #expect(reply?.hasPrefix("HTTP/1.1 401") == true, "the server waits for the body of a stranger")
        }
    }

    private func request(to route: String, key: String?) -> HTTPClientRequest {
        var request = HTTPClientRequest(url: "http://localhost:\(self.port)/\(route)")
        request.method = .POST
        if let key { request.headers.add(name: "Idempotency-Key", value: key) }
        return request
    }

    private func post(_ body: [UInt8], as framing: Framing, to route: String, key: String?) async throws -> Answer {
        var request = self.request(to: route, key: key)
        switch framing {
        case .length: request.body = .bytes(body)
        case .chunks:
            let chunks = AsyncStream<ByteBuffer> { upload in
                for part in [body.prefix(body.count / 2), body.dropFirst(body.count / 2)] where !part.isEmpty {
                    upload.yield(ByteBuffer(bytes: part))
                }
                upload.finish()
            }
            request.body = .stream(chunks, length: .unknown)
        case .gzip:
            request.headers.add(name: "Content-Encoding", value: "gzip")
            request.body = .bytes(Self.gzip(body))
        }
        do { return try await self.send(request) } catch {
            Issue.record(error, "\(body.count) bytes as \(framing) to \(route) with the key \(key ?? "nil")")
            throw error
        }
    }

    private func send(_ request: HTTPClientRequest) async throws -> Answer {
        let response = try await HTTPClient.shared.execute(request, timeout: .seconds(20))
        let headers = response.headers.map { "\($0.lowercased()): \($1)" }.filter { !$0.hasPrefix("date") }
        let body = String(buffer: try await response.body.collect(upTo: 1 << 20))
        return Answer(status: response.status.code, headers: headers.sorted(), body: body)
    }

    /// Packs bytes into the blocks of RFC 1951 that have no compression.
    private static func gzip(_ bytes: [UInt8]) -> ByteBuffer {
        var file = ByteBuffer(bytes: [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 3])
        for start in stride(from: 0, to: bytes.count, by: Int(UInt16.max)) {
            let block = bytes[start...].prefix(Int(UInt16.max))
            file.writeInteger(UInt8(block.endIndex == bytes.count ? 1 : 0))
            file.writeMultipleIntegers(UInt16(block.count), ~UInt16(block.count), endianness: .little)
            file.writeBytes(block)
        }
        file.writeMultipleIntegers(
            bytes.withUnsafeBytes { Self.checksum(of: $0) },
            UInt32(bytes.count),
            endianness: .little
        )
        return file
    }

    private static func checksum(of bytes: UnsafeRawBufferPointer) -> UInt32 {
        UInt32(crc32(0, bytes.baseAddress?.assumingMemoryBound(to: UInt8.self), UInt32(bytes.count)))
    }
}
#endif
