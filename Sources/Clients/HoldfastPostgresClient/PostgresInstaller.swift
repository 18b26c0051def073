// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import Synchronization

/// Finds, installs, migrates and repairs the parts of Holdfast in the database of one pool.
///
/// Calls fail while the tables are those of an earlier version. Functions that differ only get a warning in the log.
final class PostgresInstaller: Sendable {
    private struct Part {
        var installation: PostgresInstallation
        var nextLook: ContinuousClock.Instant
        var nextMigration: ContinuousClock.Instant
    }

    /// Who gets the warnings of a part, and the last one, which is not repeated.
    private struct Log {
        var write: WarningSource.Handler?
        var last: String?
    }

    /// How often a part is looked at while it is outdated, and otherwise, because a restore can change it.
    private static let lookInterval: Duration = .seconds(5)
    private static let checkInterval: Duration = .seconds(60)
    /// The pause after a migration that has failed with an error.
    private static let failurePause: Duration = .seconds(60)
    fileprivate static let missing = PostgresFailure("the tables of Holdfast are not installed", state: "3F000")

    private let parts = Mutex<[String: Part]>([:])
    /// The texts of `presence.sql`, which take a while to make.
    private let queries = Mutex<[String: String]>([:])
    /// Each part that the pool serves has one.
    private let logs = Mutex<[String: Log]>([:])

    fileprivate func last(_ script: PostgresScript) -> PostgresInstallation? {
        self.parts.withLock { $0[script.name]?.installation }
    }

    /// Returns what is known of a part, or `nil` to the one caller that has to look again.
    fileprivate func known(_ script: PostgresScript, installs: Bool) -> PostgresInstallation? {
        self.parts.withLock { parts in
            guard let part = parts[script.name] else { return nil }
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
            do { return try await self.run(script, in: pool, over: nil) } catch  where error.isRefusal {
                throw PostgresFailure("Holdfast cannot be installed: \(error)", state: error.state)
            }
        }
        guard found.canMigrate, pool.settings.installs else { return self.warn(of: found, of: script, in: pool) }
        guard installs, self.claimMigration(of: script) else { return found }
        do {
            return self.warn(of: try await self.run(script, in: pool, over: found), of: script, in: pool)
        } catch {
            let left = self.parts.withLock { parts in
                parts[script.name]?.installation.obstacle = error
                if error.isRefusal { parts[script.name]?.nextMigration = .now + Self.failurePause }
                return parts[script.name]?.installation ?? found
            }
            return self.warn(of: left, of: script, in: pool)
        }
    }

    /// Sets who gets the warnings of a part, unless somebody does; `nil` only notes that the part is in use.
    fileprivate func onWarning(of script: PostgresScript, call write: WarningSource.Handler?) {
        let last = self.logs.withLock { logs in
            let log = logs[script.name] ?? Log()
            logs[script.name] = Log(write: log.write ?? write, last: log.last)
            return log.write == nil ? log.last : nil
        }
        if let last { write?(last) }
    }

    /// Warns of what this program does not mend, and returns the installation.
    private func warn(of found: PostgresInstallation, of script: PostgresScript, in pool: PostgresPool)
        -> PostgresInstallation
    {
        var causes = found.isCurrent ? [] : ["in the SQL of \(script.subject)s, \(found.summary)"]
        causes += found.obstacle.map { ["the repair has failed: \($0)"] } ?? []
        // Another part that the pool serves mends its own functions.
        if found.hasUnsafeFunction, self.logs.withLock({ $0.keys.allSatisfy { $0 == script.name } }) {
            causes.append("the trigger function of caches lets other roles run code as its owner")
        }
        let advice = "run the output of `holdfast sql --schema \(pool.settings.schema)` as the owner"
        let warning = causes.isEmpty ? nil : "\(pool): \((causes + [advice]).joined(separator: "; ").withoutControls)"
        let write = self.logs.withLock { logs in
            exchange(&logs[script.name, default: Log()].last, with: warning) == warning ? nil : logs[script.name]?.write
        }
        if let warning { write?(warning) }
        return found
    }

    private func claimMigration(of script: PostgresScript) -> Bool {
        self.parts.withLock { parts in
            guard let part = parts[script.name], part.nextMigration <= .now else { return false }
            parts[script.name]?.nextMigration = .now + Self.lookInterval
            return true
        }
    }

    fileprivate func read(_ script: PostgresScript, in pool: PostgresPool) async throws(PostgresFailure)
        -> PostgresInstallation?
    {
        let query = self.queries.withLock { $0[script.name] } ?? script.presence(in: pool.settings.schema)
        self.queries.withLock { $0[script.name] = query }
        var found = PostgresInstallation(try await pool.query(query), of: script)
        return self.parts.withLock { parts in
            let last = parts[script.name]
            if found?.isCurrent == false { found?.obstacle = last?.installation.obstacle }
            parts[script.name] = found.map {
                let pause = $0.isSettled ? Self.checkInterval : Self.lookInterval
                return Part(installation: $0, nextLook: .now + pause, nextMigration: last?.nextMigration ?? .now)
            }
            return found
        }
    }

    /// Installs a part, or brings what was found of it up to date.
    private func run(_ script: PostgresScript, in pool: PostgresPool, over present: PostgresInstallation?)
        async throws(PostgresFailure) -> PostgresInstallation
    {
        let schema = pool.settings.schema
        if script.hasLoggedTables, present?.hasAllSteps != true,
            let name = try await pool.query(PostgresScript.publications(of: schema)).first
        {
            throw PostgresFailure(
                "the publication \(name) would carry its tables, which stops a subscriber that lacks them; run the "
                    + "output of `holdfast sql --schema \(schema)` on each subscriber and then here, or use another database",
                state: "42P17"
            )
        }
        _ = try await pool.query(script.statement(in: schema, isOptional: present != nil))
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

    /// Returns what the last call has found of a part.
    package func lastInstallation(of script: PostgresScript) -> PostgresInstallation? { self.installer.last(script) }

    /// Notes that the pool serves a part, and sets who gets the warnings of its defects.
    package func serve(_ script: PostgresScript, onWarning: WarningSource.Handler? = nil) {
        self.installer.onWarning(of: script, call: onWarning)
    }

    /// Compares a part with what this version expects, and changes nothing.
    ///
    /// - Returns: Nothing if the part is missing, or if it has logged tables that are not migrated.
    package func diagnose(_ script: PostgresScript) async -> [Finding] {
        let name = "SQL of \(script.subject)s"
        let installation: PostgresInstallation?
        do { installation = try await self.installer.read(script, in: self) } catch {
            return [Finding(name: name, value: "not checked", severity: .warning, advice: self.message(for: error))]
        }
        guard let found = installation, found.hasAllSteps || !script.hasLoggedTables else { return [] }
        guard !found.isCurrent else { return [Finding(name: name, value: "as this version expects")] }
        // The functions of an earlier version differ without being wrong.
        let isGrave = found.hasAllSteps ? found.defects.contains(where: \.isGrave) : found.hasUnsafeFunction
        let advice =
            (isGrave ? "The guarantees do not hold. " : "")
            + "Run the output of `holdfast sql --schema \(self.settings.schema)` as the owner; programs can keep running."
        return [Finding(name: name, value: found.summary, severity: isGrave ? .problem : .warning, advice: advice)]
    }

    /// Calls a function of the schema.
    ///
    /// - Parameters:
    ///   - call: The function with its arguments. Each argument that is no text needs its type, so that no overload is a
    ///     better match.
    ///   - script: The part that it belongs to. It is looked for first, so that the server has no error to log.
    ///   - installs: Whether to install a missing part and migrate an outdated one, if the settings allow that.
    ///   - priority: Its rank in the wait for a connection.
    ///   - turn: The connection of that rank for which a batcher has already waited.
    /// - Returns: The rows.
    /// - Throws: The failure, after which it is unknown whether the call was committed.
    package func call(
        _ call: PostgresStatement,
        of script: PostgresScript,
        installs: Bool = true,
        priority: PostgresPriority = .lock,
        turn: PostgresTurn? = nil
    ) async throws(PostgresFailure) -> [String] {
        let installs = installs && self.settings.installs
        func select(in installation: PostgresInstallation) async throws(PostgresFailure)
            -> [String]
        {
            let asksStart = call.onServer != nil && installation.tellsStart
            let function = "\"\(self.settings.schema)\".\(call.text)"
            var statement = call
            // A row of its own for the start would cost the server more to plan.
            statement.text =
                asksStart
                ? "SELECT pg_catalog.concat(\(PrimaryRun.startExpression), \(function))" : "SELECT \(function)"
            let rows =
                if let turn { try await turn.run(statement) } else { try await self.run(statement, priority: priority) }
            guard let first = rows.first else { return [] }
            call.onServer?(asksStart ? String(first.utf8.prefix(PrimaryRun.startLength)) : nil)
            return asksStart ? rows.map { String(Substring($0.utf8.dropFirst(PrimaryRun.startLength))) } : rows
        }
        // A renewal has a deadline, so it leaves migrations to other calls.
        let known =
            priority == .renewal ? self.installer.last(script) : self.installer.known(script, installs: installs)
        if let known, known.hasAllSteps {
            do { return try await select(in: known) } catch {
                // The schema was dropped or restored from a backup of another version, or the right to ask was revoked.
                guard error.isNotInstalled || error.deniesStartOfServer else { throw error }
            }
        }
        // The look needs a connection too, and the pool may have only one.
        try turn?.end()
        let found = try await self.installer.look(for: script, in: self, installs: installs)
        guard found.hasAllSteps else { throw self.outdated(found) }
        return try await select(in: found)
    }

    /// The failure of a call to tables of an earlier version; it is a refusal unless a migration can still succeed.
    private func outdated(_ found: PostgresInstallation) -> PostgresFailure {
        let mayPass = self.settings.installs && found.canMigrate && found.obstacle?.isRefusal != true
        let cause = found.obstacle.map { " (\($0))" } ?? ""
        return PostgresFailure(
            "\(PostgresFailure.outdated)\(cause); run the output of "
                + "`holdfast sql --schema \(self.settings.schema)` as their owner",
            state: mayPass ? "55000" : "42P17"
        )
    }
}

extension PostgresFailure {
    fileprivate static let outdated = "the tables of Holdfast are those of an earlier version"

    /// Whether a call was not made, because the tables need a migration.
    package var isOutdated: Bool { self.description.hasPrefix(Self.outdated) }
}
