// SPDX-License-Identifier: Apache-2.0

#if Encryption
/// A problem with keys, with the file or variable that has them and a step that corrects it.
///
/// It never contains a part of a secret.
public struct KeyRingError: Error, Sendable, Hashable {
    /// The file or the environment variable, if the keys come from one.
    public internal(set) var source: String?
    /// The line in it, from 1.
    public internal(set) var line: Int?
    /// The cause, and what to do.
    public let message: String

    static let newKeyStep = "make a new one with: openssl rand -base64 32"

    init(_ message: String, source: String? = nil, line: Int? = nil) {
        self.message = message
        self.source = source
        self.line = line
    }
}

extension KeyRingError: CustomStringConvertible {
    /// The source, the line and the message.
    public var description: String {
        let location = [self.source, self.line.map { "line \($0)" }].compactMap(\.self)
        return (location + [self.message]).joined(separator: ": ")
    }
}
#endif
