// SPDX-License-Identifier: Apache-2.0

import Vapor

/// Believes any name.
///
/// Your service checks a password here, for example with `ModelCredentialsAuthenticatable`.
struct LoginRoutes: RouteCollection {
    func boot(routes: any RoutesBuilder) {
        routes.post("login", ":account") { request -> HTTPStatus in
            guard request.session.data["account"] == nil else { throw Abort(.conflict, reason: "log out first") }
            // A new ID, so that nobody who knew the old one shares the login.
            request.session.id = nil
            request.session.data["account"] = try request.parameters.require("account")
            return .noContent
        }
        routes.post("logout") { request -> HTTPStatus in
            request.session.destroy()
            return .noContent
        }
        routes.get("account") { try $0.account() }
    }
}

extension Request {
    /// The account that has logged in.
    func account() throws -> String {
        guard self.hasSession, let account = self.session.data["account"] else { throw Abort(.unauthorized) }
        return account
    }
}
