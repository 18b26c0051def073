// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastHummingbird
import HoldfastKit
import Hummingbird
import ShopAPI

/// Sessions, and pages behind the response cache, as in Docs/Frameworks/Hummingbird.md.
struct Pages {
    let cache: SharedCache<String, CachedResponse>
    private let sessions: HoldfastPersistDriver
    private let catalogue: Catalogue

    init(_ holdfast: HoldfastService, catalogue: Catalogue) throws {
        self.cache = try holdfast.caches.sharedResponses("pages") { Catalogue.configure(&$0.options) }
        self.sessions = try holdfast.persistDriver("sessions")
        self.catalogue = catalogue
    }

    func addRoutes(to router: Router<BasicRequestContext>) {
        router.post("sessions/:user") { _, context in
            let session = UUID().uuidString
            let user = try context.parameters.require("user", as: Int.self)
            try await self.sessions.create(key: "hbs.\(session)", value: user, expires: .seconds(Shop.retention))
            return session
        }
        router.put("sessions/:user") { _, context in
            let user = try context.parameters.require("user", as: Int.self)
            try await self.sessions.set(key: "hbs.\(user)", value: user, expires: .seconds(Shop.retention))
            return HTTPResponse.Status.ok
        }
        router.group("pages")
            .add(middleware: ResponseCache(self.cache) { $0.sessionCookies = ["SESSION_ID"] })
            .get(":id") { request, context in
                let user = try await self.user(of: request)
                let id = try context.parameters.require("id", as: Int.self)
                var rows: [Shop.Row] = []
                for table in Shop.tablesOfPage { rows.append(try await self.catalogue.row(id, of: table)) }
                return Shop.Page(user: user, rows: rows)
            }
    }

    private func user(of request: Request) async throws -> Int? {
        guard let session = request.cookies["SESSION_ID"]?.value else { return nil }
        guard let user = try await self.sessions.get(key: "hbs.\(session)", as: Int.self) else {
            throw HTTPError(.unauthorized)
        }
        return user
    }
}
