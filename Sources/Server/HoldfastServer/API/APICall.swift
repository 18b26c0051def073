// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastAccess
import HoldfastCore
import HoldfastSystem
import Hummingbird
import NIOCore
import ServiceLifecycle

/// A request to the API, with what is known of its client.
struct APICall: Sendable {
    /// The largest body of a request.
    private static let largestBody = 64 << 10
    /// How often the access of a client that waits is checked.
    private static let accessCheckInterval: Duration = .seconds(1)

    let request: Request
    private(set) var caller: Caller
    let connection: ClientConnection?
    private var buffer = ByteBuffer()

    /// Waits for the body of a request, and checks the caller again, because that can take long.
    init(_ request: Request, caller: Caller, connection: ClientConnection?) async throws {
        (self.request, self.caller, self.connection) = (request, caller, connection)
        guard !request.onlyReads else { return }
        do { self.buffer = try await request.body.collect(upTo: Self.largestBody) } catch is NIOTooManyBytesError {
            throw Problem(413, code: "tooLarge", detail: "the body is larger than \(Self.largestBody) bytes")
        }
        self.caller = try caller.reauthenticated()
    }

    /// Whether the client itself is known to have opened the connection.
    var isDirect: Bool { self.request.isDirect(over: self.connection) }

    /// Reads the body: JSON, or a form such as `curl -d name=nightly` sends it.
    func body<Body: Decodable>(as type: Body.Type = Body.self) throws -> Body {
        let bytes = self.buffer.readableBytesView
        guard let first = bytes.first(where: { $0 > 0x20 }) else {
            throw Problem(400, code: "invalidBody", detail: "the body is empty; send a JSON object")
        }
        let isForm =
            self.request.headers[.contentType]?.lowercased().hasPrefix("application/x-www-form-urlencoded") == true
        do {
            // curl says that JSON is a form unless it is told otherwise.
            if isForm, first != UInt8(ascii: "{"), first != UInt8(ascii: "[") {
                return try URLEncodedFormDecoder().decode(type, from: String(decoding: bytes, as: UTF8.self))
            }
            return try JSONDecoder().decode(type, from: Data(bytes))
        } catch let error as DecodingError {
            throw Problem(
                400,
                code: "invalidBody",
                detail: "the body is not a valid JSON object: \(Self.reason(error))"
            )
        }
    }

    private static func reason(_ error: DecodingError) -> String {
        switch error {
        case .dataCorrupted(let context), .typeMismatch(_, let context), .valueNotFound(_, let context),
            .keyNotFound(_, let context):
            TerminalText.escaped(context.debugDescription)
        @unknown default: "it cannot be read"
        }
    }

    /// The lock that the query names.
    func namedLock() throws -> Resource {
        guard let name = self.request.parameter("name") else {
            throw Problem.invalid("name is missing: the name of the lock")
        }
        return try RequestFields.resource(named: name)
    }

    /// The number of items on a page of a list, as the query says.
    func pageSize() throws -> Int {
        guard let limit = Int(self.request.parameter("limit") ?? "100"), (1...1000).contains(limit) else {
            throw Problem.invalid("limit must be a number from 1 to 1000")
        }
        return limit
    }

    /// Waits for a lock, and cancels the wait when the client leaves, its access ends, or the server ends.
    ///
    /// - Returns: The result of the function, also if it succeeded in spite of the cancellation.
    /// - Throws: ``Problem`` if the access has ended, or the error of the function.
    func waiting<Result: Sendable>(
        for lock: Resource,
        _ body: @escaping @Sendable () async throws -> Result
    ) async throws -> Result {
        do {
            return try await withThrowingTaskGroup(of: Result?.self) { group in
                group.addTask { try await self.whileOpen(body) }
                group.addTask {
                    try? await self.watchAccess(to: lock)
                    return nil
                }
                while let result = try await group.next() {
                    group.cancelAll()
                    if let result { return result }
                }
                throw CancellationError()
            }
        } catch is CancellationError {
            try self.caller.requireLastingAccess(to: lock)
            throw CancellationError()
        }
    }

    /// Runs until the access ends or the task is cancelled, and throws then.
    private func watchAccess(to lock: Resource) async throws {
        while true {
            try await Task.sleep(for: Self.accessCheckInterval, clock: .continuous)
            try self.caller.requireLastingAccess(to: lock)
        }
    }

    /// Calls a function, and cancels it when the client leaves or the server ends.
    func whileOpen<Result: Sendable>(_ body: @escaping @Sendable () async throws -> Result) async throws -> Result {
        try await cancelWhenGracefulShutdown {
            guard let connection = self.connection else { return try await body() }
            return try await connection.whileOpen(body)
        }
    }
}
#endif
