// SPDX-License-Identifier: Apache-2.0

import Logging
import Vapor

@main
enum Entrypoint {
    static func main() async throws {
        var environment = try Environment.detect()
        try LoggingSystem.bootstrap(from: &environment)
        let app = try await Application.make(environment)
        do {
            guard let url = Environment.get("DATABASE_URL"), !url.isEmpty else {
                throw Abort(.internalServerError, reason: "DATABASE_URL is not set")
            }
            try await configure(app, databaseURL: url)
            try await app.execute()
        } catch {
            // `report(error:)` would log only what a client may see.
            app.logger.critical("\(String(reflecting: error))")
            try await app.asyncShutdown()
            exit(1)
        }
        try await app.asyncShutdown()
    }
}
