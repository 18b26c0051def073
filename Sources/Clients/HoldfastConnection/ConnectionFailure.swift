// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem
import NIOCore
import NIOPosix

/// Why a ``Connection`` has ended, or could not be opened.
package enum ConnectionFailure: Sendable {
    case network(any Error)
    case closedByServer
    /// Connecting and logging in took longer than this limit.
    case loginTimeout(Duration)
    /// The handshake has failed, or ``Connection/startTLS()`` could not add the handlers.
    case tls(any Error)

    /// Classifies an error of a channel that is connected.
    init(_ error: any Error) {
        self =
            TLSContext.isClosure(error) ? .closedByServer : TLSContext.problem(error).map(Self.tls) ?? .network(error)
    }

    /// Returns the end of a message about the server, such as `connection refused`.
    ///
    /// - Parameter namesSystemCall: Whether an error of the system has the name of the call and its number.
    /// - Returns: The words.
    package func reason(namesSystemCall: Bool = false) -> String {
        switch self {
        case .closedByServer: "it closed the connection"
        case .loginTimeout(let limit): "it did not answer within \(limit.brief)"
        case .network(let error as NIOConnectionError):
            error.connectionErrors.last.map { Self.network($0.error).reason(namesSystemCall: namesSystemCall) }
                ?? "its host name cannot be resolved"
        case .network(let error as IOError):
            namesSystemCall ? error.description : String(cString: strerror(error.errnoCode)).lowercased()
        case .network(ChannelError.connectTimeout): "it does not answer"
        case .network(let error), .tls(let error): String(describing: error)
        }
    }
}
