// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastHTTP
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
/// The page and the API ask it what the caller may do. Behind other authentication, without this middleware, the page is
/// read-only and the API gives no locks.
public struct AccessControl<Context: RequestContext>: RouterMiddleware {
    private let access: ServerAccess
    private let audit: AuditLog?
    /// The clients that were recorded lately, so that the audit log has one entry for each and not one for each request.
    private let known = KnownCallers()

    /// Creates the middleware.
    ///
    /// - Parameters:
    ///   - access: The clients that the server knows.
    ///   - audit: Records who was admitted and who was refused.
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
        let connection = (context as? any RemoteAddressRequestContext)?.remoteAddress?.ipAddress.flatMap {
            IPAddress($0)
        }
        let names = (context as? ServerRequestContext)?.connection?.certificateNames ?? []
        var caller: Caller
        do throws(ServerAccess.Refusal) {
            caller = try self.access.caller(of: request, from: connection, certificateNames: names)
        } catch {
            return self.refuse(error, from: connection)
        }
        caller.authenticate = { [access] in
            try? access.caller(of: request, from: connection, certificateNames: names).client
        }
        // Browsers add the password that they remember to requests of any page, but they also name that page.
        guard request.method == .get || request.method == .head || Self.isOfThisSite(request) else {
            return Problem(403, code: "forbidden", detail: "a page of another site sent this request").response
        }
        if self.known.insert(caller) { self.audit?.record(AuditEntry(.accessGranted, by: caller.actor)) }
        return try await Caller.$current.withValue(caller) { try await next(request, context) }
    }

    private func refuse(_ refusal: ServerAccess.Refusal, from address: IPAddress?) -> Response {
        if case .foreignHost = refusal {
            return Problem(421, code: "foreignHost", detail: "use http://localhost, or a token").response
        }
        if case .refused(let reason) = refusal {
            var entry = AuditEntry(.accessDenied, by: AuditActor(name: reason.client, address: address?.description))
            entry.outcome = .refused(code: reason.reason.rawValue)
            self.audit?.record(entry)
        }
        var response = Problem(401, code: "unauthorized", detail: "send a valid token: Authorization: Bearer TOKEN")
            .response
        response.headers[.wwwAuthenticate] = "Basic realm=\"holdfast\""
        return response
    }

    /// Whether a request comes from a page of this server, or from no page.
    private static func isOfThisSite(_ request: Request) -> Bool {
        guard let origin = request.headers[.origin] else { return true }
        return origin.split(separator: "/").last.map(String.init) == request.head.authority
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

extension HTTPField.Name {
    fileprivate static let origin = Self(valid: "Origin")
}
#endif
