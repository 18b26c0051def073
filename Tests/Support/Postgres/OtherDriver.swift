// SPDX-License-Identifier: Apache-2.0

package import HoldfastPostgresClient

/// Another driver, which reports its statements and leaves the isolation level to the role.
package final class OtherDriver: PostgresSession {
    private let session: LibpqSession
    private let onStatement: @Sendable (String) -> Void

    package init(_ session: LibpqSession, onStatement: @escaping @Sendable (String) -> Void) {
        self.session = session
        self.onStatement = onStatement
    }

    package var isClosed: Bool { self.session.isClosed }

    package func query(_ statement: String) async throws -> [String] {
        self.onStatement(statement)
        return try await self.session.send(statement)
    }

    package func listen(to channel: String, onNotification: @escaping @Sendable () -> Void) async throws {
        throw CancellationError()
    }

    package func close() { self.session.close() }
}
