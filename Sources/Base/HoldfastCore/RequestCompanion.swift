// SPDX-License-Identifier: Apache-2.0

/// A command that goes with a request, so that the server runs it directly afterwards in the same round trip.
///
/// A store sends it only if it knows the type of the command and has the same server. The command receives its own reply.
package struct RequestCompanion: Sendable, Hashable {
    package let command: any AnyObject & Sendable

    package init(_ command: any AnyObject & Sendable) { self.command = command }

    package static func == (one: Self, other: Self) -> Bool { one.command === other.command }

    package func hash(into hasher: inout Hasher) { hasher.combine(ObjectIdentifier(self.command)) }
}
