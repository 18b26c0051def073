// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Holdfast
public import Hummingbird
public import NIOCore
import Synchronization

/// What the server knows of a connection while it handles a request.
final class ClientConnection: Sendable {
    private struct State {
        var isClosed = false
        var certificate: ConnectionHandler.Certificate?
        var speaksLikeProxy = false
        /// The event of the request that waits for the end of the connection.
        var watcher: Wakeup?
    }

    let channel: any Channel
    private let state = Mutex(State())

    private init(_ channel: any Channel) { self.channel = channel }

    /// The connections of this process.
    ///
    /// Hummingbird creates the context of a request with nothing but its channel.
    private static let all = Mutex<[ObjectIdentifier: ClientConnection]>([:])

    static func of(_ channel: any Channel) -> ClientConnection? {
        self.all.withLock { $0[ObjectIdentifier(channel)] }
    }

    static func open(_ channel: any Channel) -> ClientConnection {
        let connection = ClientConnection(channel)
        self.all.withLock { $0[ObjectIdentifier(channel)] = connection }
        return connection
    }

    static func remove(_ channel: any Channel) {
        let connection = self.all.withLock { $0.removeValue(forKey: ObjectIdentifier(channel)) }
        connection?.close()
    }

    /// Whether the client has gone.
    var isClosed: Bool { self.state.withLock { $0.isClosed } }

    /// The certificate of the client, if it has sent one.
    var certificate: ConnectionHandler.Certificate? {
        get { self.state.withLock { $0.certificate } }
        set { self.state.withLock { $0.certificate = newValue } }
    }

    /// Whether ``ProxyDetector`` takes the client for a proxy.
    var speaksLikeProxy: Bool {
        get { self.state.withLock { $0.speaksLikeProxy } }
        set { self.state.withLock { $0.speaksLikeProxy = newValue } }
    }

    /// Records that the client has gone.
    func close() {
        let watcher = self.state.withLock { state in
            state.isClosed = true
            return state.watcher
        }
        watcher?.wake(.finished)
    }

    /// Calls a function, and cancels it when the client has gone.
    ///
    /// - Returns: The result of the function, also if it succeeded in spite of the cancellation.
    /// - Throws: The error of the function.
    func whileOpen<Result: Sendable>(
        _ body: @escaping @Sendable () async throws -> Result
    ) async throws -> Result {
        let event = Wakeup()
        let isClosed = self.state.withLock { state in
            state.watcher = event
            return state.isClosed
        }
        if isClosed { event.wake(.finished) }
        defer { self.state.withLock { $0.watcher = nil } }
        return try await withThrowingTaskGroup(of: Result?.self) { group in
            group.addTask { try await body() }
            group.addTask {
                _ = await event.wait()
                return nil
            }
            while let result = try await group.next() {
                group.cancelAll()
                if let result { return result }
            }
            throw CancellationError()
        }
    }
}

/// The context of requests to a server that notices when clients leave.
///
/// Use it for the router, and add ``ConnectionHandler`` to the channels. With other contexts, a request for a lock goes on
/// until its wait is over.
public struct ServerRequestContext: RequestContext, RemoteAddressRequestContext {
    /// The storage of Hummingbird.
    public var coreContext: CoreRequestContextStorage
    /// The address from which the server was called.
    public let remoteAddress: SocketAddress?
    let localAddress: SocketAddress?
    let connection: ClientConnection?

    /// Creates the context of a request.
    public init(source: ApplicationRequestContextSource) {
        self.coreContext = .init(source: source)
        self.remoteAddress = source.channel.remoteAddress
        self.localAddress = source.channel.localAddress
        self.connection = .of(source.channel)
    }
}
#endif
