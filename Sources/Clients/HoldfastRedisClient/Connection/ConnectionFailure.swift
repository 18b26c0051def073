// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// The reason for the end of a connection.
package enum ConnectionFailure: Sendable {
    /// The connection could not be opened.
    case unreachable(String)
    /// The server did not answer in time.
    case silent
    /// The server closed the connection.
    case closedByServer
    /// The address leads to another server now.
    case moved
    /// The network connection failed.
    case failed(String)
    /// The server cannot be used at the moment.
    case unfit(LockError)
    /// TLS could not be established, or the certificate of the server is not valid.
    case insecure(String)
    /// The server sent invalid RESP2 data, or a reply above a limit.
    case unreadable(ReplyReader.Failure)
    /// The server sent more replies than it received commands.
    case unasked
    /// The server refused the client, or the client refused the server.
    case refused(LockError)

    /// Whether to wait before another attempt, because it would probably fail too.
    var isRefusal: Bool {
        switch self {
        case .refused, .insecure: true
        case .unreachable, .silent, .unfit, .closedByServer, .moved, .failed, .unreadable, .unasked: false
        }
    }

    /// Returns the error for callers whose commands were not sent.
    func unsent(to configuration: RedisConfiguration) -> LockError {
        let cause =
            switch self {
            case .unreachable(let reason), .failed(let reason): reason
            case .silent: "it does not answer"
            case .closedByServer: "it closes connections"
            case .moved: "its address has moved to another server"
            case .insecure, .unreadable, .unasked, .refused, .unfit: self.error(for: configuration).message
            }
        return LockError(
            .storeUnavailable,
            "no connection to Redis at \(configuration.displayAddress); nothing was sent (\(cause))"
        )
    }

    /// Returns the error for callers whose commands were pending on the connection.
    func error(for configuration: RedisConfiguration) -> LockError {
        let address = configuration.displayAddress
        switch self {
        case .unreachable(let reason):
            return LockError(.storeUnavailable, "cannot connect to Redis at \(address); check that it runs (\(reason))")
        case .silent:
            return LockError(
                .storeUnavailable,
                "Redis at \(address) did not answer within \(configuration.timeout); the outcome is unknown"
            )
        case .closedByServer:
            return LockError(.storeUnavailable, "Redis at \(address) closed the connection; the outcome is unknown")
        case .moved:
            return LockError(
                .storeUnavailable,
                "another Redis server has taken over at \(address); the outcome is unknown"
            )
        case .insecure(let reason): return LockError(.storeRefused, "no TLS with Redis at \(address): \(reason)")
        case .failed(let reason):
            return LockError(.storeUnavailable, "the connection to Redis at \(address) failed (\(reason))")
        case .unreadable(.notRedis):
            return LockError(.storeUnavailable, "the server at \(address) is not a Redis server; check the port")
        case .unreadable(.tooLarge):
            return LockError(.storeUnavailable, "a reply of Redis at \(address) is larger than Holdfast accepts")
        case .unreadable(.outOfMemory):
            return LockError(.storeUnavailable, "no memory for a reply of Redis at \(address)")
        case .unasked:
            return LockError(.storeUnavailable, "Redis at \(address) sent more replies than it received commands")
        case .refused(let error), .unfit(let error): return error
        }
    }
}
