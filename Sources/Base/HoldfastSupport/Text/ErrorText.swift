// SPDX-License-Identifier: Apache-2.0

/// The texts of an error that a user's work has thrown.
///
/// PostgresNIO gives all its errors one description, and has the cause in a debug description with the query's values.
package enum ErrorText {
    private static let postgresTypes = ["PSQLError", "PostgresDecodingError"]
    private static let statePrefix = ", serverInfo: [sqlState: "

    /// Returns the text for the log of this process, which can contain values.
    package static func detailed(_ error: any Error) -> String {
        type(of: error) is any CustomDebugStringConvertible.Type ? String(reflecting: error) : "\(error)"
    }

    /// Returns the text for a record that others read: of PostgresNIO's errors, also inside others, only the codes.
    package static func withoutValues(_ error: any Error) -> String {
        let details = String(reflecting: error)
        for name in Self.postgresTypes {
            guard let start = details.firstRange(of: "\(name)(code: ") else { continue }
            let code = details[start.upperBound...].prefix(while: \.isLetter)
            let rest = details[code.endIndex...]
            let state = rest.hasPrefix(Self.statePrefix) ? rest.dropFirst(Self.statePrefix.count).prefix(5) : nil
            return "\(name): \(state.map { "SQLSTATE \($0)" } ?? String(code)); the log has the details"
        }
        return "\(error)"
    }
}
