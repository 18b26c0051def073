// SPDX-License-Identifier: Apache-2.0

/// A statement that Holdfast gives to a ``PostgresSession``.
public struct PostgresStatement: Sendable {
    /// The search path in which no other role can define anything.
    static let safeSearchPath = "pg_catalog, pg_temp"

    /// The SQL in UTF-8, whose result has at most one column, of the type `text`.
    public package(set) var text: String
    /// The values of `$1`, `$2` and so on, as `text`.
    ///
    /// They can contain cached values, so they belong in no log.
    public let parameters: [String]
    /// The `search_path` for the transaction, so that the statement runs no function or operator of another role.
    ///
    /// It is `nil` if the statement looks up a table of the application, and needs the path of the role.
    public let searchPath: String?
    private(set) var onServer: (@Sendable (String?) -> Void)?

    /// Creates a statement.
    ///
    /// - Parameters:
    ///   - text: The SQL. With parameters, it must have no other `$`.
    ///   - parameters: At most nine values without NUL.
    ///   - usesPathOfRole: Whether it looks up a table of the application. Its functions, operators and types then need
    ///     their schemas.
    package init(_ text: String, binding parameters: [String] = [], usesPathOfRole: Bool = false) {
        self.text = text
        self.parameters = parameters
        self.searchPath = usesPathOfRole ? nil : Self.safeSearchPath
    }

    /// Returns this call of a function, which also asks for its server; behind a pooler, that can change at any time.
    ///
    /// - Parameter onServer: Gets the start of the server before the rows are returned; `nil` if the role may not ask.
    /// - Returns: The call, for `PostgresPool.call(_:of:)`.
    package func reportingServer(to onServer: @escaping @Sendable (String?) -> Void) -> PostgresStatement {
        var statement = self
        statement.onServer = onServer
        return statement
    }

    /// The SQL with constants in place of the parameters.
    package var textWithConstants: String {
        guard !self.parameters.isEmpty else { return self.text }
        let pieces = self.text.parts(between: "$")
        return pieces.dropFirst().reduce(pieces[0]) { text, piece in
            let number = piece.first?.wholeNumberValue ?? 1
            return text + self.parameters[number - 1].sqlLiteral + piece.dropFirst()
        }
    }
}
