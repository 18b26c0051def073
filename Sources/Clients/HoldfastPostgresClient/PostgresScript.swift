// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// The tables and functions of one part of Holdfast, from `.sql` files in which the schema is named `holdfast`.
package struct PostgresScript: Sendable {
    /// The row of ``presence(in:)`` for a part that this role can and should repair.
    static let repairable = "repairable"

    let function: String
    private let files: [[UInt8]]
    private let repair: [UInt8]?
    private let additions: [PostgresScript]

    /// Creates a script.
    ///
    /// - Parameters:
    ///   - function: The part is installed if this function exists.
    ///   - files: The definitions.
    ///   - repair: The file among them whose functions replace those that ``unsafeFunctions(in:)`` finds.
    ///   - additions: Later parts that need this one, which ``statement(for:)`` installs too if they are missing.
    package init(function: String, files: [[UInt8]], repair: [UInt8]? = nil, additions: [PostgresScript] = []) {
        (self.function, self.files, self.repair, self.additions) = (function, files, repair, additions)
    }

    /// Returns a query for the owner and the schema of each installed function that must be replaced.
    package static func unsafeFunctions(in schema: String) -> String {
        Self.text(PackageResources.unsafe_sql, for: schema)
    }

    /// Returns a query that has a row if the part is installed in a valid schema: ``repairable``, or an empty one.
    func presence(in schema: String) -> String {
        let isRepairable =
            "EXISTS (SELECT FROM (\(Self.unsafeFunctions(in: schema))) AS f WHERE pg_catalog.pg_has_role(f.proowner, 'USAGE') "
            + "AND pg_catalog.has_schema_privilege(f.pronamespace, 'CREATE'))"
        return "SELECT CASE WHEN \(self.repair == nil ? "false" : isRepairable) THEN '\(Self.repairable)' ELSE '' END "
            + "FROM pg_catalog.pg_proc AS p JOIN pg_catalog.pg_namespace AS n ON n.oid = p.pronamespace "
            + "WHERE n.nspname = '\(schema)' AND p.proname = '\(self.function)'"
    }

    /// Returns the statement that installs the part, or repairs it if it is there.
    package func statement(for schema: String) throws(LockError) -> String {
        var settings = PostgresSettings()
        settings.schema = schema
        try settings.check()
        var definitions = self.files.map { Self.text($0, for: schema) }
        if let repair = self.repair {
            // A function that is replaced keeps its owner and its triggers. An installation must not adopt another's.
            definitions.append("    ELSIF EXISTS (\n\(Self.unsafeFunctions(in: schema))    ) THEN")
            definitions.append(
                Self.text(repair, for: schema).replacing("CREATE FUNCTION ", with: "CREATE OR REPLACE FUNCTION ")
            )
        }
        for addition in self.additions {
            definitions.append("    END IF;\n    IF NOT EXISTS (\(addition.presence(in: schema))) THEN")
            definitions += addition.files.map { Self.text($0, for: schema) }
        }
        return Self.text(PackageResources.install_sql, for: schema).replacing("@FUNCTION@", with: self.function)
            .replacing("@DEFINITIONS@", with: definitions.joined(separator: "\n"))
    }

    /// Returns the statements that let a role use the parts that `definitions` install in a valid schema.
    package static func grant(_ definitions: String, to role: String, in schema: String) throws(LockError) -> String {
        guard !role.isEmpty, role.withoutControls == role else {
            throw LockError(.invalidArgument, "the name of a role cannot be empty or contain control characters")
        }
        let quoted = role.parts(between: "\"").joined(separator: "\"\"")
        let functions = Set(
            definitions.replacing("CREATE OR REPLACE ", with: "CREATE ").split(separator: "CREATE FUNCTION ")
                .dropFirst().map { $0.prefix { $0 != "(" } }
        ).sorted()
        return Self.text(PackageResources.grant_sql, for: schema).replacing("@SCHEMA@", with: "\"\(schema)\"")
            .replacing("@FUNCTIONS@", with: functions.joined(separator: ",\n    "))
            .replacing("@ROLE@", with: "\"\(quoted)\"")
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
