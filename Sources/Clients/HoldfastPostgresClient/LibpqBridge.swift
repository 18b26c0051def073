// SPDX-License-Identifier: Apache-2.0

import CPostgres
import HoldfastCore
import HoldfastSystem
import Synchronization

/// A connection of libpq, which one thread at a time may use.
///
/// Only ``init(_:)``, ``resolve(_:)`` and ``answer(to:within:)`` block.
package final class Libpq: @unchecked Sendable {
    /// A login that has failed.
    struct LoginFailure: Error {
        let cause: PostgresFailure
        /// The last host that libpq has tried, with its port.
        let server: [String]
    }

    /// Asks the server to cancel what a connection runs.
    ///
    /// Any thread may do that: the pointer is a copy of the connection's key and address, which `PQcancel` only reads.
    @safe final class Canceller: @unchecked Sendable {
        private let pointer: OpaquePointer?

        fileprivate init(_ handle: Handle) { unsafe self.pointer = PQgetCancel(handle.pointer) }

        deinit { unsafe PQfreeCancel(self.pointer) }

        /// Sends the request on a connection of its own, and blocks until the server has closed that.
        func cancel() {
            var message = [CChar](repeating: 0, count: 256)
            _ = unsafe PQcancel(self.pointer, &message, 256)
        }
    }

    /// Set by a warning that a commit has not waited for its standby.
    private final class Warnings: Sendable { let isUnconfirmed = Atomic(false) }

    private static let wrongPassword = "password authentication failed"

    /// Whether statements were sent, and their outcome was not taken.
    private(set) var isBusy = false
    private var isInPipeline = false
    private var handle: Handle
    private let warnings = Warnings()
    private var rows: [String] = []
    private var failure: PostgresFailure?

    @safe fileprivate struct Handle { let pointer: OpaquePointer? }

    /// The version of the library.
    package static var version: String { "\(PQlibVersion() / 10_000).\(PQlibVersion() % 10_000)" }

    /// Whether the library has ``send(pipeline:)``.
    static var hasPipelines: Bool { holdfast_has_pipelines() == 1 }

    /// Returns the values in a URL by their names; `nil` if it is invalid.
    static func parse(_ url: String) -> [String: String]? { unsafe Self.take(PQconninfoParse(url, nil)) }

    /// Returns the values of a URL together with those of the environment and the service file, without connecting.
    static func resolve(_ url: String) -> [String: String] {
        // libpq merges them only for a connection, which it gives up at a value that it does not know.
        let handle = Self.open(["dbname": url, "sslmode": "unknown"])
        defer { unsafe PQfinish(handle.pointer) }
        return unsafe Self.take(PQconninfo(handle.pointer)) ?? [:]
    }

    private static func take(_ options: UnsafeMutablePointer<PQconninfoOption>?) -> [String: String]? {
        guard let first = unsafe options else { return nil }
        defer { unsafe PQconninfoFree(first) }
        var option = unsafe first
        var values: [String: String] = [:]
        while let name = unsafe option.pointee.keyword {
            if let value = unsafe option.pointee.val { unsafe values[String(cString: name)] = String(cString: value) }
            unsafe option += 1
        }
        return values
    }

    private static func open(_ values: KeyValuePairs<String, String>) -> Handle {
        unsafe Self.withPointers(to: values.map(\.key)) { names in
            unsafe Self.withPointers(to: values.map(\.value)) { values in
                unsafe Handle(pointer: PQconnectdbParams(names, values, 1))
            }
        }
    }

    /// Lends texts as an array of C strings that ends with `NULL`.
    private static func withPointers<Value>(to texts: [String], _ body: ([UnsafePointer<CChar>?]) -> Value) -> Value {
        var bytes: [CChar] = []
        let offsets = texts.map { text in
            defer { bytes += text.utf8CString }
            return bytes.count
        }
        return unsafe bytes.withUnsafeBufferPointer { buffer in
            unsafe body(offsets.map { unsafe buffer.baseAddress?.advanced(by: $0) } + [nil])
        }
    }

    /// Connects, which blocks: only then does libpq pass over silent hosts.
    ///
    /// Later values replace earlier ones, unless they are empty.
    init(_ values: KeyValuePairs<String, String>) throws(LoginFailure) {
        let start = ContinuousClock.now
        self.handle = Self.open(values)
        do throws(PostgresFailure) {
            if unsafe PQstatus(self.handle.pointer) != CONNECTION_OK {
                try self.logInAgain(isQuick: start.duration(to: .now) < .seconds(1))
            }
            guard unsafe PQsetnonblocking(self.handle.pointer, 1) == 0 else { throw self.lastFailure }
        } catch {
            throw LoginFailure(cause: error, server: self.server)
        }
        let receiver: PQnoticeReceiver = { context, notice in
            guard let context = unsafe context,
                unsafe Libpq.text(PQresultErrorField(notice, Int32(UInt8(ascii: "R")))) == "SyncRepWaitForLSN"
            else { return }
            unsafe Unmanaged<Warnings>.fromOpaque(context).takeUnretainedValue().isUnconfirmed.store(
                true,
                ordering: .relaxed
            )
        }
        _ = unsafe PQsetNoticeReceiver(
            self.handle.pointer,
            receiver,
            Unmanaged.passUnretained(self.warnings).toOpaque()
        )
    }

    deinit { unsafe PQfinish(self.handle.pointer) }

    /// Repeats a login that has failed, because libpq tells the SQLSTATE only if it was asked to before.
    ///
    /// - Parameter isQuick: Whether the login has failed at once. A server that is silent is not asked twice.
    /// - Throws: The failure, unless this login succeeds.
    private func logInAgain(isQuick: Bool) throws(PostgresFailure) {
        let message = self.lastFailure.description
        // Servers count wrong passwords, so one is not sent again if the message is clear.
        if unsafe PQconnectionNeedsPassword(self.handle.pointer) == 1 || message.contains(Self.wrongPassword) {
            throw PostgresFailure(message, state: PostgresFailure.loginRefused)
        }
        // Only a server asks for a password, so that one is not silent.
        if unsafe isQuick || PQconnectionUsedPassword(self.handle.pointer) == 1 {
            let usual = unsafe PQsetErrorVerbosity(self.handle.pointer, PQERRORS_VERBOSE)
            unsafe PQreset(self.handle.pointer)
            unsafe PQsetErrorVerbosity(self.handle.pointer, usual)
            if unsafe PQstatus(self.handle.pointer) == CONNECTION_OK { return }
        }
        throw PostgresFailure(message, ofLogin: unsafe Self.text(PQerrorMessage(self.handle.pointer)))
    }

    /// The host and the port that have answered, as the URL names them.
    var server: [String] { unsafe [Self.text(PQhost(self.handle.pointer)), Self.text(PQport(self.handle.pointer))] }

    var socket: Int32 { unsafe PQsocket(self.handle.pointer) }

    /// The process id that the server has told at the login; a pooler makes one up.
    var backend: Int32 { unsafe PQbackendPID(self.handle.pointer) }

    /// Begins to send statements as one message, and so as one transaction.
    func send(_ statements: String) throws(PostgresFailure) {
        guard unsafe PQsendQuery(self.handle.pointer, statements) == 1 else { throw self.lastFailure }
        self.isBusy = true
    }

    /// Begins to send statements with parameters, as one transaction and without waiting between them.
    func send(pipeline statements: [PostgresStatement]) throws(PostgresFailure) {
        guard unsafe holdfast_enter_pipeline(self.handle.pointer) == 1 else { throw self.lastFailure }
        self.isInPipeline = true
        self.isBusy = true
        for statement in statements {
            let count = Int32(statement.parameters.count)
            let status = unsafe Self.withPointers(to: statement.parameters) { values in
                unsafe PQsendQueryParams(self.handle.pointer, statement.text, count, nil, values, nil, nil, 0)
            }
            guard status == 1 else { throw self.lastFailure }
        }
        guard unsafe holdfast_sync_pipeline(self.handle.pointer) == 1 else { throw self.lastFailure }
    }

    /// Sends statements, and blocks until their outcome has arrived.
    func answer(to statements: String, within limit: Duration) throws(PostgresFailure) -> [String] {
        let deadline = ContinuousClock.now + limit
        try self.send(statements)
        while .now < deadline {
            _ = try self.flush()
            Self.awaitInput(on: self.socket)
            try self.receive()
            if let outcome = self.takeOutcome() { return try outcome.get() }
        }
        throw PostgresFailure("there is no answer after \(limit.brief)")
    }

    /// Blocks until a socket can be read, or 20 ms have passed.
    static func awaitInput(on socket: Int32) {
        var event = pollfd(fd: socket, events: Int16(POLLIN), revents: 0)
        _ = unsafe poll(&event, 1, 20)
    }

    /// Returns what cancels the statements of this connection, also after it has failed.
    func makeCanceller() -> Canceller { Canceller(self.handle) }

    /// Logs out; the connection is of no more use then.
    func finish() {
        unsafe PQfinish(self.handle.pointer)
        self.handle = unsafe Handle(pointer: nil)
    }

    /// Sends what the socket accepts, and returns whether that was all.
    func flush() throws(PostgresFailure) -> Bool {
        let status = unsafe PQflush(self.handle.pointer)
        guard status >= 0 else { throw self.lastFailure }
        return status == 0
    }

    /// Reads what has arrived.
    func receive() throws(PostgresFailure) {
        guard unsafe PQconsumeInput(self.handle.pointer) == 1 else { throw self.failure ?? self.lastFailure }
    }

    /// Returns the outcome of the statements once the server is ready for the next, which is after the commit.
    func takeOutcome() -> Result<[String], PostgresFailure>? {
        var wasAtEnd = false
        while unsafe PQisBusy(self.handle.pointer) == 0 {
            guard let result = unsafe PQgetResult(self.handle.pointer) else {
                guard self.isInPipeline else { return self.endStatements() }
                // Each statement of a pipeline ends so. Twice in a row, libpq expects nothing more.
                guard !wasAtEnd else { return .failure(self.lastFailure) }
                wasAtEnd = true
                continue
            }
            defer { unsafe PQclear(result) }
            wasAtEnd = false
            if unsafe holdfast_is_sync(result) == 1 {
                guard unsafe holdfast_exit_pipeline(self.handle.pointer) == 1 else { return .failure(self.lastFailure) }
                self.isInPipeline = false
                return self.endStatements()
            }
            if unsafe PQresultStatus(result) == PGRES_FATAL_ERROR {
                let state = unsafe Self.text(PQresultErrorField(result, Int32(UInt8(ascii: "C"))))
                let message = unsafe Self.text(PQresultErrorField(result, Int32(UInt8(ascii: "M"))))
                self.failure =
                    self.failure ?? (state.isEmpty ? self.lastFailure : PostgresFailure(message, state: state))
            } else if unsafe PQnfields(result) > 0 {
                self.rows = unsafe (0..<PQntuples(result)).map { unsafe Self.text(PQgetvalue(result, $0, 0)) }
            }
        }
        return nil
    }

    private func endStatements() -> Result<[String], PostgresFailure> {
        defer {
            self.isBusy = false
            self.rows = []
            self.failure = nil
        }
        if self.warnings.isUnconfirmed.exchange(false, ordering: .relaxed) {
            return .failure(PostgresFailure("the commit has not waited for the synchronous standby"))
        }
        return self.failure.map { .failure($0) } ?? .success(self.rows)
    }

    /// Returns the channels of the notifications that have arrived.
    func takeNotifications() -> Set<String> {
        var channels: Set<String> = []
        while let notification = unsafe PQnotifies(self.handle.pointer) {
            channels.insert(unsafe Self.text(notification.pointee.relname))
            unsafe PQfreemem(notification)
        }
        return channels
    }

    private var lastFailure: PostgresFailure {
        let words = unsafe Self.text(PQerrorMessage(self.handle.pointer)).split(whereSeparator: \.isWhitespace)
        return PostgresFailure(words.joined(separator: " "))
    }

    private static func text(_ pointer: UnsafePointer<CChar>?) -> String {
        unsafe pointer.map { unsafe String(cString: $0) } ?? ""
    }
}
