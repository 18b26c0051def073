// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastWeb
import Hummingbird
import NIOCore

/// Where a request comes from, which decides whether it is answered without a login.
///
/// A request comes from this machine if it names a loopback host and the server's own port, shows no sign of a proxy,
/// and has a loopback address as its peer. A Unix socket is not enough, because that is how proxies connect.
enum RequestOrigin: Sendable, Hashable {
    /// A program of this machine has sent the request.
    case thisMachine
    /// The request names another host than this machine.
    case foreignHost
    /// A proxy has forwarded the request.
    case proxy(sign: String)
    /// The peer has no loopback address.
    case otherMachine
    /// The context has no address, and another machine may have sent the request.
    case unknown

    /// The query with which nginx repeats a request, when an answer has ``redirectForNginx(of:context:)``.
    private static let queryOfNginx = "via=nginx"

    /// Examines a request.
    init(of request: Request, context: some RequestContext) {
        if !ListenAddress.isLoopback(request.host.name) {
            self = .foreignHost
        } else if let sign = request.signOfProxy(over: (context as? ServerRequestContext)?.connection) {
            self = .proxy(sign: sign)
        } else if request.uri.query == Self.queryOfNginx {
            self = .proxy(sign: "a redirect within nginx")
        } else {
            self = Self.ofConnection(of: request, context: context)
        }
    }

    private static func ofConnection(of request: Request, context: some RequestContext) -> RequestOrigin {
        lazy var sockets = ProcessSockets()
        if let context = context as? any RemoteAddressRequestContext {
            guard context.remoteAddress?.isLoopback == true else { return .otherMachine }
        } else {
            // A client that has left is not among the peers. It gets no answer, but its change would still be made.
            let possiblePeers = request.onlyReads ? sockets?.peers : sockets?.listeners
            guard possiblePeers?.allSatisfy({ $0?.isLoopback == true }) == true else { return .unknown }
        }
        guard let port = request.host.port else { return .thisMachine }
        let ownPort = (context as? ServerRequestContext)?.localAddress?.port
        let isOwn = ownPort.map { $0 == port } ?? sockets?.listeners.contains { $0?.port == port }
        return isOwn == true ? .thisMachine : .proxy(sign: "port \(port) in Host")
    }

    /// The value of `X-Accel-Redirect` for an answer that only this machine may get.
    ///
    /// Over HTTP/1.1, nginx can look exactly like a local program. It drops an answer with this header, which other
    /// clients ignore. It then repeats a read with a query that is refused. A change has been made by then and cannot
    /// be refused, so nginx gets the name of a location that it lacks: it logs the name, and answers with status 500.
    static func redirectForNginx(of request: Request, context: some RequestContext) -> String {
        // The path of the route, unlike that of the request, cannot lead a caller to internal locations of nginx.
        request.onlyReads
            ? "\(context.endpointPath ?? "/")?\(Self.queryOfNginx)" : "@holdfast_needs_tokens_behind_a_proxy"
    }
}

extension HTTPField.Name {
    static let accelRedirect = Self(valid: "X-Accel-Redirect")
}
#endif
