// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// What a database has of one part of Holdfast.
package struct PostgresInstallation: Sendable {
    /// Whether no migration or repair is left.
    package let isCurrent: Bool
    /// Why the last migration has failed.
    fileprivate var obstacle: PostgresFailure?
    private let rows: [String]

    /// Reads the rows of `presence.sql`; `nil` if the part is missing.
    fileprivate init?(_ rows: [String], of script: PostgresScript) {
        guard rows.contains(script.name) else { return nil }
        (self.rows, self.isCurrent) = (rows, script.markers.allSatisfy(rows.contains) && !rows.contains("unsafe"))
    }

    /// Whether the part is outdated, and belongs to this role.
    package var canMigrate: Bool { !self.isCurrent && !self.rows.contains("foreign") }

    /// Returns whether the step with this marker has run.
    package func has(_ marker: String) -> Bool { self.rows.contains(marker) }
}

/// Finds, installs and migrates the parts of Holdfast in the database of one pool.
///
/// A migration is never a condition of a call. While it cannot run, callers use the version that is there.
final class PostgresInstaller: Sendable {
    private struct Part {
        var installation: PostgresInstallation
        var nextLook: ContinuousClock.Instant
        var nextMigration: ContinuousClock.Instant
    }

    /// How often an outdated part is looked at, and the pause after a migration that has failed with an error.
    private static let lookInterval: Duration = .seconds(5)
    private static let failurePause: Duration = .seconds(60)
    fileprivate static let missing = PostgresFailure("the tables of Holdfast are not installed", state: "3F000")

    private let parts = Mutex<[String: Part]>([:])

    fileprivate func last(_ script: PostgresScript) -> PostgresInstallation? {
        self.parts.withLock { $0[script.name]?.installation }
    }

    /// Returns what is known of a part, or `nil` to the one caller that has to look again.
    fileprivate func known(_ script: PostgresScript, installs: Bool) -> PostgresInstallation? {
        self.parts.withLock { parts in
            guard let part = parts[script.name] else { return nil }
            if part.installation.isCurrent { return part.installation }
            let now = ContinuousClock.now
            let migrates = installs && part.installation.canMigrate && part.nextMigration <= now
            guard migrates || part.nextLook <= now else { return part.installation }
            parts[script.name]?.nextLook = now + Self.lookInterval
            return nil
        }
    }

    /// Asks the database for a part, and with `installs` brings it up to date if that is possible.
    fileprivate func look(for script: PostgresScript, in pool: PostgresPool, installs: Bool)
        async throws(PostgresFailure) -> PostgresInstallation
    {
        guard let found = try await self.read(script, in: pool) else {
            guard installs else { throw Self.missing }
            do { return try await self.run(script, in: pool, isOptional: false) } catch  where error.isRefusal {
                throw PostgresFailure("Holdfast cannot be installed: \(error)", state: error.state)
            }
        }
        guard installs, found.canMigrate, self.claimMigration(of: script) else { return found }
        do { return try await self.run(script, in: pool, isOptional: true) } catch {
            return self.parts.withLock { parts in
                parts[script.name]?.installation.obstacle = error
                if error.isRefusal { parts[script.name]?.nextMigration = .now + Self.failurePause }
                return parts[script.name]?.installation ?? found
            }
        }
    }

    private func claimMigration(of script: PostgresScript) -> Bool {
        self.parts.withLock { parts in
            guard let part = parts[script.name], part.nextMigration <= .now else { return false }
            parts[script.name]?.nextMigration = .now + Self.lookInterval
            return true
        }
    }

    private func read(_ script: PostgresScript, in pool: PostgresPool) async throws(PostgresFailure)
        -> PostgresInstallation?
    {
        var found = PostgresInstallation(try await pool.query(script.presence(in: pool.settings.schema)), of: script)
        return self.parts.withLock { parts in
            let last = parts[script.name]
            found?.obstacle = last?.installation.obstacle
            parts[script.name] = found.map {
                Part(installation: $0, nextLook: .now + Self.lookInterval, nextMigration: last?.nextMigration ?? .now)
            }
            return found
        }
    }

    private func run(_ script: PostgresScript, in pool: PostgresPool, isOptional: Bool) async throws(PostgresFailure)
        -> PostgresInstallation
    {
        let schema = pool.settings.schema
        if script.hasLoggedTables, let name = try await pool.query(PostgresScript.publications(of: schema)).first {
            throw PostgresFailure(
                "the publication \(name) would carry its tables, which stops a subscriber that lacks them; run the "
                    + "output of `holdfast sql --schema \(schema)` on each subscriber and then here, or use another database",
                state: "42P17"
            )
        }
        _ = try await pool.query(script.statement(in: schema, isOptional: isOptional))
        guard let found = try await self.read(script, in: pool) else { throw Self.missing }
        return found
    }
}

extension PostgresPool {
    /// Returns what the database has of a part; an outdated one can become current at any time.
    ///
    /// With `installs`, a missing part is installed and an outdated one is migrated, if the settings allow that.
    package func installation(of script: PostgresScript, installs: Bool = true) async throws(PostgresFailure)
        -> PostgresInstallation
    {
        let installs = installs && self.settings.installs
        if let known = self.installer.known(script, installs: installs) { return known }
        return try await self.installer.look(for: script, in: self, installs: installs)
    }

    /// Calls a function that all versions of a part have.
    package func call(
        _ call: String,
        of script: PostgresScript,
        installs: Bool = true,
        priority: PostgresPriority = .lock
    ) async throws(PostgresFailure)
        -> [String]
    {
        try await self.call(of: script, installs: installs, priority: priority) { _ in call }
    }

    /// Calls a function of the schema.
    ///
    /// - Parameters:
    ///   - script: The part that it belongs to. It is looked for first, so that the server has no error to log.
    ///   - installs: Whether to install a missing part and migrate an outdated one, if the settings allow that.
    ///   - priority: Its rank in the wait for a connection.
    ///   - function: Returns the function with its arguments, or `nil` if the installed version has none.
    /// - Returns: The rows.
    /// - Throws: The failure, after which it is unknown whether the call was committed.
    package func call(
        of script: PostgresScript,
        installs: Bool = true,
        priority: PostgresPriority = .lock,
        function: (PostgresInstallation) -> String?
    ) async throws(PostgresFailure) -> [String] {
        let (installs, select) = (installs && self.settings.installs, "SELECT \"\(self.settings.schema)\".")
        // A renewal has a deadline, so it leaves migrations to other calls.
        let known =
            priority == .renewal ? self.installer.last(script) : self.installer.known(script, installs: installs)
        if let call = known.flatMap(function) {
            do { return try await self.query(select + call, priority: priority) } catch  where error.isNotInstalled {
                // The schema was dropped, or restored from a backup of another version.
            }
        }
        let found = try await self.installer.look(for: script, in: self, installs: installs)
        guard let call = function(found) else {
            let cause = found.obstacle.map { " (\($0))" } ?? ""
            throw PostgresFailure("the tables of Holdfast are not migrated\(cause)", state: "42883")
        }
        return try await self.query(select + call, priority: priority)
    }
}
