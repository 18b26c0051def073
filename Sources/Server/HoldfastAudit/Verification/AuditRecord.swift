// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// An entry as it was read from a file.
///
/// Whether it is genuine is only known after a verification.
package struct AuditRecord: Sendable, Hashable, Decodable {
    /// The number of the entry.
    package let sequence: UInt64
    /// The time, such as `2026-01-31T14:03:07.250Z`; these strings sort by time.
    package let time: String
    /// What was done, such as `lock.revoke`.
    package let action: String
    /// Who did it.
    package let actor: String?
    /// The role of the actor.
    package let role: String?
    /// The address of the actor.
    package let address: String?
    /// The lock, cache key or setting.
    package let resource: String?
    /// `ok`, `refused` or `failed`.
    package let outcome: String
    /// The error code, if the outcome is not `ok`.
    package let code: String?
    /// Why it was done.
    package let reason: String?
    /// Further facts.
    package let details: [String: String]?

    private enum CodingKeys: String, CodingKey {
        case sequence = "seq"
        case time
        case action
        case actor
        case role
        case address = "from"
        case resource
        case outcome
        case code
        case reason
        case details
    }

    /// Reads a line; `nil` if it is not an entry.
    package init?(line: [UInt8]) {
        guard line.starts(with: AuditLine.start),
            let record = try? JSONDecoder().decode(AuditRecord.self, from: Data(line))
        else { return nil }
        self = record
    }
}
