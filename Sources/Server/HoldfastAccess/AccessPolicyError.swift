// SPDX-License-Identifier: Apache-2.0

/// A problem with a policy, with its location and a step that corrects it.
///
/// It never contains a token.
public struct AccessPolicyError: Error, Sendable, Hashable {
    /// The file, if the policy comes from one.
    public internal(set) var source: String?
    /// The line in it, from 1.
    public internal(set) var line: Int?
    /// The cause, and what to do.
    public let message: String

    init(_ message: String, source: String? = nil, line: Int? = nil) {
        self.message = message
        self.source = source
        self.line = line
    }

    /// The same problem with the location where it was found, unless it has one.
    func located(source: String? = nil, line: Int? = nil) -> AccessPolicyError {
        AccessPolicyError(self.message, source: self.source ?? source, line: self.line ?? line)
    }

    /// User input in quotation marks: its beginning, without control characters.
    static func quoted(_ text: String) -> String {
        let shown = text.unicodeScalars.prefix(64).map { scalar in
            switch scalar.properties.generalCategory {
            case .control, .format, .lineSeparator, .paragraphSeparator: "\\u{\(String(scalar.value, radix: 16))}"
            default: String(scalar)
            }
        }
        return "'\(shown.joined())\(text.unicodeScalars.count > 64 ? "…" : "")'"
    }
}

extension AccessPolicyError: CustomStringConvertible {
    /// The location and the message.
    public var description: String {
        let location = [self.source, self.line.map { "line \($0)" }].compactMap(\.self)
        return (location + [self.message]).joined(separator: ": ")
    }
}
