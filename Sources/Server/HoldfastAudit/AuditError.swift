// SPDX-License-Identifier: Apache-2.0

/// A problem with the file of an audit log, or with what is needed to verify one.
public struct AuditError: Error, Sendable, Hashable, CustomStringConvertible {
    /// One sentence with the cause and, where there is one, the next step.
    public let description: String

    init(_ description: String) { self.description = description }
}
