// SPDX-License-Identifier: Apache-2.0

/// The texts of an error that a user's work has thrown.
///
/// PostgresNIO gives all its errors one description, and has the cause in a debug description with the query's values.
package enum ErrorText {
    private static let postgresTypes = ["PSQLError", "PostgresDecodingError"]
    private static let statePrefix = ", serverInfo: [sqlState: "

    /// Returns the text with which a failed job is logged, which can contain values; see ``forLog(_:)`` for all others.
    package static func detailed(_ error: any Error) -> String {
        type(of: error) is any CustomDebugStringConvertible.Type ? String(reflecting: error) : "\(error)"
    }

    /// Returns the text for a record that others read: of PostgresNIO's errors, also inside others, only the codes.
    package static func withoutValues(_ error: any Error) -> String {
        Self.postgresCode(in: error).map { "\($0.type): \($0.code); the log has the details" } ?? "\(error)"
    }

    /// Returns the type and the SQLSTATE or code of an error of PostgresNIO, also inside another error.
    static func postgresCode(in error: any Error) -> (type: String, code: String)? {
        let details = String(reflecting: error)
        for name in Self.postgresTypes {
            guard let start = details.firstRange(of: "\(name)(code: ") else { continue }
            let code = details[start.upperBound...].prefix(while: \.isLetter)
            let rest = details[code.endIndex...]
            let state = rest.hasPrefix(Self.statePrefix) ? rest.dropFirst(Self.statePrefix.count).prefix(5) : nil
            return (name, state.map { "SQLSTATE \($0)" } ?? String(code))
        }
        return nil
    }
}
