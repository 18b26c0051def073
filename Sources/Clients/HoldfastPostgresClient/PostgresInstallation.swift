// SPDX-License-Identifier: Apache-2.0

/// What a database has of one part of Holdfast.
package struct PostgresInstallation: Sendable {
    /// A row of `defects.sql`.
    struct Defect: Sendable {
        let isGrave: Bool
        let needsDefinitions: Bool
        let mayMend: Bool
        let description: String
    }

    /// Whether all steps have run, so that the tables are those of this version.
    package let hasAllSteps: Bool
    /// How the part differs from what this version expects, the gravest first.
    let defects: [Defect]
    /// Why the last migration has failed.
    var obstacle: PostgresFailure?
    private let rows: [String]

    /// Reads the rows of `presence.sql`; `nil` if the part is missing.
    init?(_ rows: [String], of script: PostgresScript) {
        guard rows.contains(script.name) else { return nil }
        self.rows = rows
        self.hasAllSteps = script.markers.allSatisfy(rows.contains)
        self.defects = rows.sorted(by: >).map { $0.parts(between: "\t", most: 4) }.filter { $0.count == 4 }.map {
            Defect(isGrave: $0[0] == "t", needsDefinitions: $0[1] == "t", mayMend: $0[2] == "t", description: $0[3])
        }
    }

    /// Whether no migration or repair is left.
    package var isCurrent: Bool { self.hasAllSteps && self.defects.isEmpty }

    /// Whether all that is left can wait for an administrator, because no guarantee depends on it.
    var isSettled: Bool { self.hasFunctions && !self.defects.contains { $0.isGrave || $0.mayMend } }

    /// Whether this role may do the next migration or repair.
    package var canMigrate: Bool {
        self.hasFunctions ? self.defects.contains(where: \.mayMend) : !self.rows.contains("foreign")
    }

    /// Whether the functions are those of this version, or of a later one.
    var hasFunctions: Bool { self.hasAllSteps && !self.defects.contains(where: \.needsDefinitions) }

    /// Whether `unsafe.sql` has found a function, of whichever part.
    var hasUnsafeFunction: Bool { self.rows.contains("unsafe") }

    /// Whether this role may ask for the start of the server.
    var tellsStart: Bool { self.rows.contains("start") }

    /// The first defects in one line.
    var summary: String {
        let descriptions = self.defects.prefix(3).map(\.description) + (self.defects.count > 3 ? ["and more"] : [])
        return descriptions.joined(separator: "; ")
    }
}
