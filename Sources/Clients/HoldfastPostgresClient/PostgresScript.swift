// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// The tables and functions of one part of Holdfast, from `.sql` files in which the schema is named `holdfast`.
///
/// Tables are built up in steps, of which a migration runs those that are missing. Functions have only their present
/// definitions, which replace the installed ones. Older programs call them too, and so follow the same rules. A function
/// `SUBJECT_revision` returns a number that grows with each change, so that no program puts older definitions back.
package struct PostgresScript: Sendable {
    /// A change of the tables.
    package struct Step: Sendable {
        fileprivate let marker: String
        fileprivate let files: [[UInt8]]

        /// Creates a step.
        ///
        /// - Parameters:
        ///   - marker: The step has run if this function exists.
        ///   - files: The statements. A line `@LOCK holdfast.TABLE@` must precede the change of a table that is in use.
        package init(marker: String, files: [[UInt8]]) { (self.marker, self.files) = (marker, files) }
    }

    let hasLoggedTables: Bool
    /// What the names of the part begin with: `lock`, `cache` or `value`.
    let subject: String
    private let steps: [Step]
    private let functions: [[UInt8]]
    private let mainTable: String
    private let ownDefects: [UInt8]?

    /// Creates a script.
    ///
    /// - Parameters:
    ///   - steps: The steps, at least one, from the oldest.
    ///   - functions: The files with `CREATE OR REPLACE FUNCTION`.
    ///   - mainTable: The roles that may insert into this table get the rights to what a migration adds. Its name begins
    ///     with the subject of the part.
    ///   - hasLoggedTables: Whether a publication can carry the tables. No program then creates or changes them.
    ///   - ownDefects: A file with a query for further rows of `defects.sql`.
    package init(
        steps: [Step],
        functions: [[UInt8]],
        mainTable: String,
        hasLoggedTables: Bool,
        ownDefects: [UInt8]? = nil
    ) {
        self.steps = steps
        self.subject = String(mainTable.prefix { $0 != "_" })
        let trial = String(decoding: PackageResources.blocked_sql, as: UTF8.self).filling(["@SUBJECT@": self.subject])
        self.functions = functions + [Array(trial.utf8)]
        self.mainTable = mainTable
        self.hasLoggedTables = hasLoggedTables
        self.ownDefects = ownDefects
    }

    /// The function that all versions of the part have.
    var name: String { self.steps[0].marker }
    var markers: [String] { self.steps.map(\.marker) }

    /// Returns a query for the owner of each installed function through which other roles can run code.
    package static func unsafeFunctions(in schema: String) -> String {
        Self.text(PackageResources.unsafe_sql, for: schema)
    }

    /// Returns a query for the names of the publications that an installation or a migration would disturb.
    package static func publications(of schema: String) -> String {
        Self.text(PackageResources.publications_sql, for: schema)
    }

    /// Returns the query for what is installed in a valid schema.
    package func presence(in schema: String) -> String {
        self.filled(PackageResources.presence_sql, for: schema)
    }

    /// Returns the statement that installs the part, or migrates it if it is there.
    package func statement(for schema: String) throws(LockError) -> String {
        var settings = PostgresSettings()
        settings.schema = schema
        try settings.check()
        return self.statement(in: schema, isOptional: false)
    }

    /// Returns the statement for a valid schema; an optional one does nothing while a table is in long use.
    func statement(in schema: String, isOptional: Bool) -> String {
        let steps = self.steps.map { step in
            let lines = step.files.flatMap { Self.text($0, for: schema).parts(between: "\n") }.map { line in
                guard line.hasPrefix("@LOCK ") else { return line }
                return Self.text(PackageResources.exclusive_sql, for: schema)
                    .filling(["@TABLE@": String(line.dropFirst("@LOCK ".count).dropLast())])
            }
            return "IF '\(step.marker)' <> ALL (old_functions) THEN\n\(lines.joined(separator: "\n"))END IF;\n"
        }
        let relations = Self.outline(of: self.steps.flatMap(\.files) + self.functions, for: schema)
            .names(of: ["TABLE", "SEQUENCE", "TYPE", "DOMAIN"])
        let definitions = steps + self.functions.map { Self.text($0, for: schema) }
        return self.filled(PackageResources.install_sql, for: schema).filling([
            "@OPTIONAL@": "\(isOptional)",
            "@RELATIONS@": Self.array(relations),
            "@DEFINITIONS@": definitions.joined(separator: "\n"),
        ])
    }

    /// Returns the statements that let a role use the parts that `definitions` install in a valid schema.
    package static func grant(_ definitions: String, to role: String, in schema: String) throws(LockError) -> String {
        guard !role.isEmpty, role.withoutControls == role else {
            throw LockError(.invalidArgument, "the name of a role cannot be empty or contain control characters")
        }
        let quoted = role.parts(between: "\"").joined(separator: "\"\"")
        func list(_ kind: String) -> String {
            Set(SQLOutline(definitions).names(of: [kind])).sorted().map { "\"\(schema)\".\($0)" }
                .joined(separator: ",\n    ")
        }
        return Self.text(PackageResources.grant_sql, for: schema).filling([
            "@SCHEMA@": "\"\(schema)\"",
            "@TABLES@": list("TABLE"),
            "@FUNCTIONS@": list("FUNCTION"),
            "@SEQUENCES@": list("SEQUENCE"),
            "@ROLE@": "\"\(quoted)\"",
        ])
    }

    /// Fills in what this version expects of an installed part.
    private func filled(_ template: [UInt8], for schema: String) -> String {
        let functions = Self.outline(of: self.functions, for: schema).functions
        let bodies = functions.map { "('\($0.name)', \($0.isDefiner), \($0.hasSearchPath), '\($0.digest)')" }
        let indexes = Self.outline(of: self.steps.flatMap(\.files), for: schema).indexes.map {
            "('\($0.table)', \($0.isPrimaryKey), '\($0.columns)', '\($0.condition)')"
        }
        let revisionName = "\(self.subject)_revision"
        let revision = functions.first { $0.name == revisionName }.map { $0.body.filter(\.isNumber) }
        return Self.text(template, for: schema).filling([
            "@DEFECTS@": Self.text(PackageResources.defects_sql, for: schema),
            "@OWN_DEFECTS@": self.ownDefects.map { "UNION ALL\n" + Self.text($0, for: schema) } ?? "",
            "@UNSAFE@": Self.unsafeFunctions(in: schema),
            "@REVISION_FUNCTION@": revisionName,
            "@REVISION@": revision ?? "0",
            "@MAIN_TABLE@": self.mainTable,
            "@MARKERS@": Self.array(self.markers),
            "@FUNCTIONS@": Self.array(functions.map(\.name)),
            "@INDEXES@": indexes.joined(separator: ",\n        "),
            "@BODIES@": bodies.joined(separator: ",\n        "),
        ])
    }

    private static func outline(of files: [[UInt8]], for schema: String) -> SQLOutline {
        SQLOutline(files.map { Self.text($0, for: schema) }.joined())
    }

    private static func array(_ names: [String]) -> String { "'{\(names.joined(separator: ", "))}'::name[]" }

    /// Returns a file for a valid schema, without its first line, the licence.
    package static func text(_ file: [UInt8], for schema: String) -> String {
        let text = String(decoding: file.drop { $0 != UInt8(ascii: "\n") }.dropFirst(), as: UTF8.self)
        guard schema != "holdfast" else { return text }
        return text.filling(["'holdfast'": "'\(schema)'", "holdfast.": "\"\(schema)\"."])
    }
}
