// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
public import HoldfastAccess
import HoldfastCore
import HoldfastWeb
import Hummingbird
import NIOCore

/// Which clients a server knows.
public struct ServerAccess: Sendable {
    enum Kind: Sendable {
        case thisMachine
        case everybody
        case secret(@Sendable () -> String)
        case policy(AccessFile)
    }

    let kind: Kind

    /// Whether the origin of a request decides, and not a credential.
    var dependsOnOrigin: Bool { if case .thisMachine = self.kind { true } else { false } }

    /// Every program of this machine, without a token.
    ///
    /// Requests must name this machine as their host. A page of another site could otherwise call a server on this
    /// machine, under a name that leads to 127.0.0.1. Requests from other addresses, over a Unix socket or through a
    /// proxy are refused. A request counts as forwarded if it names another port than the server's, is HTTP/1.0 with
    /// `Connection: close`, or has a header that browsers, HTTP libraries and tracers do not send themselves.
    ///
    /// A context that is no `RemoteAddressRequestContext` does not tell who calls. With it, reads are refused while another
    /// machine has a connection to this process, and changes if the process listens on any address but a loopback one.
    public static let thisMachine = ServerAccess(kind: .thisMachine)

    /// Everybody who reaches the server, without a token: for routes behind the login of an application or a proxy.
    public static let everybody = ServerAccess(kind: .everybody)

    /// Everybody who knows one secret.
    ///
    /// - Parameter secret: The secret, which must not be empty.
    /// - Returns: The access.
    public static func secret(_ secret: String) -> ServerAccess {
        precondition(!secret.isEmpty, "the secret is empty")
        return .secret(current: { secret })
    }

    /// Everybody who knows a secret that can change.
    package static func secret(current: @escaping @Sendable () -> String) -> ServerAccess {
        ServerAccess(kind: .secret(current))
    }

    /// The clients in a file, each with a token or a certificate and with rules.
    ///
    /// - Parameter file: The file.
    /// - Returns: The access.
    public static func policy(_ file: AccessFile) -> ServerAccess { ServerAccess(kind: .policy(file)) }

    /// Why a request is refused.
    enum Refusal: Error {
        /// The client did not prove who it is.
        case noCredential
        /// The policy does not accept what the client sent.
        case refused(AccessRefusal)
        /// A server without tokens does not know that the request comes from this machine.
        case notLocal(RequestOrigin)
        /// A page of another site has sent a change.
        case otherSite
    }

    /// Finds out who sent a request.
    ///
    /// - Parameters:
    ///   - request: The request.
    ///   - connection: The address from which the server was called.
    ///   - certificateNames: The names in the certificate of the client.
    ///   - origin: Where the request comes from.
    /// - Returns: The caller.
    /// - Throws: ``Refusal``.
    func caller(
        of request: Request,
        from connection: IPAddress?,
        certificateNames: [String],
        origin: RequestOrigin
    ) throws(Refusal) -> Caller {
        let program = Self.program(in: request)
        let token = request.headers[.authorization].flatMap { AccessCredential(authorization: $0) }
        let address = self.address(of: request, from: connection)
        func caller(_ client: AccessClient) -> Caller {
            Caller(client: client, address: address?.description ?? "", program: program)
        }
        switch self.kind {
        case .everybody: return caller(.local)
        case .thisMachine:
            guard origin == .thisMachine else { throw .notLocal(origin) }
            return caller(.local)
        case .secret(let secret):
            guard case .token(let given) = token else { throw .noCredential }
            guard ConstantTime.isEqual(ClientToken.hash(of: given), to: ClientToken.hash(of: secret())) else {
                throw .refused(AccessRefusal(reason: .unknown, client: nil))
            }
            return caller(AccessClient(name: "token", rules: AccessClient.local.rules))
        case .policy(let file):
            let certificate = certificateNames.isEmpty ? nil : AccessCredential.certificate(names: certificateNames)
            guard let credential = token ?? certificate else { throw .noCredential }
            do throws(AccessRefusal) {
                let client = try file.policy().client(for: credential, from: address)
                // Others see which client holds a lock. Neither name can contain a slash.
                return Caller(client: client, address: address?.description ?? "", program: "\(client.name)/\(program)")
            } catch {
                throw .refused(error)
            }
        }
    }

    /// The address of the caller: that of the connection, or the one behind the proxies of the policy.
    func address(of request: Request, from connection: IPAddress?) -> IPAddress? {
        guard case .policy(let file) = self.kind else { return connection }
        let proxies = file.policy().proxies
        let values = HTTPField.Name(proxies.header.rawValue).map { request.headers[values: $0] }
        return proxies.caller(behind: connection, forwardedFor: values ?? [])
    }

    /// The program that sent a request: the first word of the header `User-Agent`, without its version.
    private static func program(in request: Request) -> String {
        let agent = request.headers[.userAgent] ?? ""
        let name = agent.prefix(64).prefix { $0 != "/" && $0 != " " }
        return name.isEmpty ? "http" : String(name)
    }
}
#endif
