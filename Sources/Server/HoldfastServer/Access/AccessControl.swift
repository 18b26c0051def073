// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastWeb
import HoldfastAccess
public import HoldfastAudit
import HoldfastCore
public import Hummingbird
import Synchronization

/// Finds out who sends a request, and refuses those that the server does not know.
///
/// ```swift
/// let pages = router.group().add(middleware: AccessControl(.policy(file), audit: audit))
/// ```
///
/// The page and the API ask it what the caller may do. Without this middleware, they admit the callers of
/// ``ServerAccess/thisMachine`` and only show state. Behind the login of your application, use ``ServerAccess/everybody``.
///
/// A change is refused if `Sec-Fetch-Site` names another origin. Browsers send that header only over https and to
/// localhost. Without it, a request with `Origin` needs the same host in `Host` or `X-Forwarded-Host`, or the header
/// `X-Requested-With`.
public struct AccessControl<Context: RequestContext>: RouterMiddleware {
    private let access: ServerAccess
    private let audit: AuditLog?
    /// The clients that were recorded lately, so that the audit log has one entry for each and not one for each request.
    private let known = KnownCallers()

    /// Creates the middleware.
    ///
    /// - Parameters:
    ///   - access: The clients that the server knows.
    ///   - audit: Records who was admitted and who was refused, also by a route with status 403.
    public init(_ access: ServerAccess, audit: AuditLog? = nil) {
        self.access = access
        self.audit = audit
    }

    /// Passes a request on with its caller, or refuses it with status 401, 403 or 421.
    @concurrent
    public func handle(
        _ request: Request,
        context: Context,
        next: @concurrent (Request, Context) async throws -> Response
    ) async throws -> Response {
        let peer = (context as? any RemoteAddressRequestContext)?.remoteAddress?.ip
        let connection = (context as? ServerRequestContext)?.connection
        let origin = self.access.dependsOnOrigin ? RequestOrigin(of: request, context: context) : .unknown
        let identify: @Sendable () -> Result<Caller, ServerAccess.Refusal> = {
            self.caller(of: request, from: peer, over: connection, origin: origin)
        }
        var caller: Caller
        switch identify() {
        case .success(let found): caller = found
        case .failure(let refusal): return Self.response(to: refusal, over: connection)
        }
        caller.authenticate = { try? identify().get().client }
        if self.known.insert(caller) { self.audit?.record(AuditEntry(.accessGranted, by: caller.actor)) }

        var status: HTTPResponse.Status?
        defer { if status == .forbidden { self.recordRefusal(of: request, by: caller.actor, code: "forbidden") } }
        do {
            var response = try await Caller.$current.withValue(caller) { try await next(request, context) }
            status = response.status
            if origin == .thisMachine {
                response.headers[.accelRedirect] = RequestOrigin.redirectForNginx(of: request, context: context)
            }
            return response
        } catch let error as any HTTPResponseError {
            status = error.status
            throw error
        }
    }

    /// Finds out who sends a request, at its start and while it lasts, and records a refusal.
    private func caller(
        of request: Request,
        from peer: IPAddress?,
        over connection: ClientConnection?,
        origin: RequestOrigin
    ) -> Result<Caller, ServerAccess.Refusal> {
        var name: String?
        do throws(ServerAccess.Refusal) {
            let caller = try self.access.caller(
                of: request,
                from: peer,
                certificateNames: connection?.certificate?() ?? [],
                origin: origin
            )
            name = caller.client.name
            guard request.onlyReads || request.isOfThisSite else { throw .otherSite }
            return .success(caller)
        } catch {
            let code: String
            switch error {
            // Browsers ask without a password first.
            case .noCredential where connection?.certificate == nil: return .failure(error)
            case .noCredential: code = AccessRefusal.Reason.unknown.rawValue
            case .refused(let refusal): (name, code) = (refusal.client, refusal.reason.rawValue)
            case .notLocal(.foreignHost): code = "foreignHost"
            case .notLocal(.proxy): code = "forwarded"
            case .notLocal: code = "otherMachine"
            case .otherSite: code = "otherSite"
            }
            let address = self.access.address(of: request, from: peer)
            self.recordRefusal(of: request, by: AuditActor(name: name, address: address?.description), code: code)
            return .failure(error)
        }
    }

    private func recordRefusal(of request: Request, by actor: AuditActor, code: String) {
        var entry = AuditEntry(.accessDenied, by: actor, outcome: .refused(code: code))
        entry.details["route"] = "\(request.method.rawValue) \(request.uri.path)"
        self.audit?.record(entry)
    }

    private static func response(to refusal: ServerAccess.Refusal, over connection: ClientConnection?) -> Response {
        switch refusal {
        case .notLocal(let origin): return Self.problem(withOrigin: origin).response
        case .otherSite:
            return Problem(403, code: "forbidden", detail: "a page of another site sent this request").response
        case .noCredential, .refused:
            var problem = Problem(401, code: "unauthorized", detail: "send a valid token: Authorization: Bearer TOKEN")
            problem.headers[.wwwAuthenticate] = "Basic realm=\"holdfast\""
            // Only a new connection can present another certificate.
            if connection?.certificate != nil { problem.headers[.connection] = "close" }
            return problem.response
        }
    }

    private static func problem(withOrigin origin: RequestOrigin) -> Problem {
        let cause =
            switch origin {
            case .foreignHost: "this request does not name localhost as its host"
            case .proxy(let sign): "this request shows a proxy: \(sign)"
            case .otherMachine, .thisMachine: "this request does not come from a loopback address"
            case .unknown: "the router's context does not tell who calls, as ServerRequestContext would"
            }
        let detail = """
            without a login, the server answers only its own machine, and \(cause). Start `holdfast serve` with \
            --access or --token-file, or with --insecure if a proxy checks callers. In your own server, add \
            AccessControl(.policy(file)), or AccessControl(.everybody) behind your own login
            """
        return origin == .foreignHost
            ? Problem(421, code: "foreignHost", detail: detail) : Problem(403, code: "forbidden", detail: detail)
    }
}

/// The callers that were admitted lately.
private final class KnownCallers: Sendable {
    private let callers = Mutex(Recent<String>(capacity: 1000))

    /// Returns whether the caller is a new one.
    func insert(_ caller: Caller) -> Bool {
        let name = "\(caller.client.name) \(caller.address)"
        return self.callers.withLock { callers in
            guard !callers.contains(name) else { return false }
            callers.insert(name)
            return true
        }
    }
}
#endif
