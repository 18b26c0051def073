// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// The tables and functions of one part of Holdfast, from `.sql` files in which the schema is named `holdfast`.
///
/// Tables are built up in steps, of which a migration runs those that are missing. Functions have only their present
/// definitions, which replace the installed ones. Older programs call them too, and so follow the same rules.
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
    private let steps: [Step]
    private let functions: [[UInt8]]
    private let mainTable: String
    private let repairsUnsafeFunctions: Bool
    private let functionNames: [String]

    /// Creates a script.
    ///
    /// - Parameters:
    ///   - steps: The steps, at least one, from the oldest.
    ///   - functions: The files with `CREATE OR REPLACE FUNCTION`.
    ///   - mainTable: The roles that may insert into this table get the rights to what a migration adds.
    ///   - hasLoggedTables: Whether a publication can carry the tables. No program then installs or migrates them.
    ///   - repairsUnsafeFunctions: Whether the functions replace those that ``unsafeFunctions(in:)`` finds.
    package init(
        steps: [Step],
        functions: [[UInt8]],
        mainTable: String,
        hasLoggedTables: Bool,
        repairsUnsafeFunctions: Bool = false
    ) {
        (self.steps, self.functions, self.mainTable) = (steps, functions, mainTable)
        (self.hasLoggedTables, self.repairsUnsafeFunctions) = (hasLoggedTables, repairsUnsafeFunctions)
        self.functionNames = (steps.flatMap(\.files) + functions).flatMap { Self.names(of: ["FUNCTION"], in: $0) }
    }

    /// The function that all versions of the part have.
    var name: String { self.steps[0].marker }
    var markers: [String] { self.steps.map(\.marker) }

    /// Returns a query for the owner and the schema of each installed function that must be replaced.
    package static func unsafeFunctions(in schema: String) -> String {
        Self.text(PackageResources.unsafe_sql, for: schema)
    }

    /// Returns a query for the names of the publications that an installation or a migration would disturb.
    package static func publications(of schema: String) -> String {
        Self.text(PackageResources.publications_sql, for: schema)
    }

    /// Returns the query for what is installed in a valid schema.
    package func presence(in schema: String) -> String { self.filled(PackageResources.presence_sql, for: schema) }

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
                    .replacing("@TABLE@", with: line.dropFirst("@LOCK ".count).dropLast())
            }
            return "IF '\(step.marker)' <> ALL (old_functions) THEN\n\(lines.joined(separator: "\n"))END IF;\n"
        }
        let relations = self.steps.flatMap(\.files).flatMap { Self.names(of: ["TABLE", "SEQUENCE", "TYPE"], in: $0) }
        let definitions = steps + self.functions.map { Self.text($0, for: schema) }
        return self.filled(PackageResources.install_sql, for: schema).replacing("@OPTIONAL@", with: "\(isOptional)")
            .replacing("@MAIN_TABLE@", with: self.mainTable).replacing("@RELATIONS@", with: Self.array(relations))
            .replacing("@DEFINITIONS@", with: definitions.joined(separator: "\n"))
    }

    /// Returns the statements that let a role use the parts that `definitions` install in a valid schema.
    package static func grant(_ definitions: String, to role: String, in schema: String) throws(LockError) -> String {
        guard !role.isEmpty, role.withoutControls == role else {
            throw LockError(.invalidArgument, "the name of a role cannot be empty or contain control characters")
        }
        let quoted = role.parts(between: "\"").joined(separator: "\"\"")
        func list(_ kind: String) -> String {
            Set(Self.names(of: [kind], in: Array(definitions.utf8))).sorted().map { "\"\(schema)\".\($0)" }
                .joined(separator: ",\n    ")
        }
        return Self.text(PackageResources.grant_sql, for: schema).replacing("@SCHEMA@", with: "\"\(schema)\"")
            .replacing("@TABLES@", with: list("TABLE")).replacing("@FUNCTIONS@", with: list("FUNCTION"))
            .replacing("@SEQUENCES@", with: list("SEQUENCE")).replacing("@ROLE@", with: "\"\(quoted)\"")
    }

    private func filled(_ template: [UInt8], for schema: String) -> String {
        let isUnsafe = self.repairsUnsafeFunctions ? "EXISTS (\n\(Self.unsafeFunctions(in: schema)))" : "false"
        return Self.text(template, for: schema).replacing("@IS_UNSAFE@", with: isUnsafe)
            .replacing("@MARKERS@", with: Self.array(self.markers))
            .replacing("@FUNCTIONS@", with: Self.array(self.functionNames))
    }

    private static func array(_ names: [String]) -> String { "'{\(names.joined(separator: ", "))}'::name[]" }

    /// Returns the names in the lines that begin with `CREATE … KIND schema.name`.
    private static func names(of kinds: Set<String>, in file: [UInt8]) -> [String] {
        file.split(separator: UInt8(ascii: "\n")).filter { $0.starts(with: "CREATE ".utf8) }.compactMap { line in
            let halves = String(decoding: line, as: UTF8.self).parts(between: ".", most: 2)
            guard halves.count == 2, !kinds.isDisjoint(with: halves[0].parts(between: " ")) else { return nil }
            return String(halves[1].prefix { !"( ;".contains($0) })
        }
    }

    /// Returns a file for a valid schema, without its first line, the licence.
    package static func text(_ file: [UInt8], for schema: String) -> String {
        let text = String(decoding: file.drop { $0 != UInt8(ascii: "\n") }.dropFirst(), as: UTF8.self)
        guard schema != "holdfast" else { return text }
        return text.replacing("'holdfast'", with: "'\(schema)'").replacing("holdfast.", with: "\"\(schema)\".")
    }
}

extension String {
    /// The text as a constant of SQL, whatever `standard_conforming_strings` is; it must not contain NUL.
    package var sqlLiteral: String {
        var bytes = Array("E'".utf8)
        bytes.reserveCapacity(self.utf8.count + 8)
        for byte in self.utf8 {
            if byte == UInt8(ascii: "'") || byte == UInt8(ascii: "\\") { bytes.append(byte) }
            bytes.append(byte)
        }
        bytes.append(UInt8(ascii: "'"))
        return String(decoding: bytes, as: UTF8.self)
    }

    /// Splits a reply at an ASCII character, which never forms one character with its neighbour here.
    package func parts(between separator: Unicode.Scalar, most: Int = .max) -> [String] {
        self.utf8.split(separator: UInt8(ascii: separator), maxSplits: most - 1, omittingEmptySubsequences: false)
            .map { String(Substring($0)) }
    }
}
