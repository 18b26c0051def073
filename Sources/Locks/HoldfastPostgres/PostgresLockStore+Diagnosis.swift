// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import HoldfastPostgresClient

/// The checks of `holdfast doctor`.
extension PostgresLockStore: DiagnosableStore {
    /// Checks the durability of the server, the rights of the role, and whether notifications arrive.
    ///
    /// The check changes nothing, and installs nothing.
    ///
    /// - Returns: The results, the most basic ones first.
    public func diagnose() async -> [Finding] {
        let query = PostgresScript.text(PackageResources.diagnosis_sql, for: self.pool.settings.schema)
            .replacing("@INSTALLS@", with: "\(self.pool.settings.installs)")
            .replacing("@PUBLICATIONS@", with: PostgresScript.publications(of: self.pool.settings.schema))
            .replacing("@UNSAFE@", with: PostgresScript.unsafeFunctions(in: self.pool.settings.schema))
        do {
            let findings = try await self.pool.query(query).map { $0.parts(between: "\t", most: 4) }
                .filter { $0.count == 4 }.map { fields in
                    let severity = Finding.Severity(rawValue: fields[2]) ?? .problem
                    return Finding(
                        name: fields[0],
                        value: fields[1],
                        severity: severity,
                        advice: severity == .ok ? nil : fields[3]
                    )
                }
            let installed = await self.pool.diagnose(LockSchema.script)
            return findings + installed + (await self.pooler()) + [await self.notifications()]
        } catch {
            return [Finding(name: "reachable", value: "no", severity: .problem, advice: self.error(for: error).message)]
        }
    }

    private func pooler() async -> [Finding] {
        guard let isPooled = await self.pool.isPooled() else { return [] }
        guard isPooled else { return [Finding(name: "pooler", value: "none")] }
        let advice = "In PgBouncer, set server_login_retry = 1, or a short restart of the server is an outage of 15 s."
        return [Finding(name: "pooler", value: "yes; locks keep no state in sessions", advice: advice)]
    }

    private func notifications() async -> Finding {
        let listener = PostgresListener(to: "holdfast_" + Hex.text(of: UInt64.random(in: 0 ... .max)), in: self.pool)
        for _ in 0..<20 where !listener.isListening { await listener.wait(isUrgent: true) }
        guard !listener.isListening else { return Finding(name: "notifications", value: "arrive") }
        let cause = listener.failure.map { " (\($0))" } ?? ""
        return Finding(
            name: "notifications",
            value: self.pool.settings.listens ? "do not arrive" : "turned off",
            severity: self.pool.settings.listens ? .warning : .ok,
            advice: "Waiters poll every 25 ms\(cause); listen=URL needs a direct connection, percent-encoded."
        )
    }
}

extension PostgresLockStore: InstallingStore, WarningSource {
    package func onWarning(_ handler: @escaping Handler) {
        self.pool.serve(LockSchema.script, onWarning: handler)
        self.abandonedFences.onWarning(handler)
    }

    package func awaitsInstallation() async -> Bool {
        guard self.pool.settings.installs else { return false }
        do { return try await self.pool.installation(of: LockSchema.script, installs: false).canMigrate } catch {
            return error.isNotInstalled
        }
    }
}
