// SPDX-License-Identifier: Apache-2.0

import FluentPostgresDriver
import Logging
import Vapor

@main
enum Entrypoint {
    /// The exit code that the command `holdfast` has for a wrong setting.
    private static let configurationError: Int32 = 78

    static func main() async throws {
        var environment = try Environment.detect()
        try LoggingSystem.bootstrap(from: &environment)
        let app = try await Application.make(environment)
        guard let url = Environment.get("DATABASE_URL"), !url.isEmpty else {
            app.logger.critical("DATABASE_URL is not set")
            try await app.asyncShutdown()
            exit(Self.configurationError)
        }
        do {
            try await configure(app, databaseURL: url)
            try await app.execute()
        } catch {
            // `report(error:)` would log only what a client may see.
            app.logger.critical("\(String(reflecting: error))")
            try await app.asyncShutdown()
            exit(error is URLError || error is NIOSSLError ? Self.configurationError : 1)
        }
        try await app.asyncShutdown()
    }
}
