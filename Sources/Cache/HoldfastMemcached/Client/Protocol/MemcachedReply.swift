// SPDX-License-Identifier: Apache-2.0

package import NIOCore

/// The answer of a server to one command.
package struct MemcachedReply: Sendable, Hashable {
    /// What became of the command.
    package enum Status: Sendable, Hashable {
        /// It was carried out, and the item exists (`HD`, `VA`, `MN`, `OK` …).
        case done
        /// There is no such item (`EN`, `NF`).
        case notFound
        /// The condition ``MetaSet/Condition/absent`` or ``MetaSet/Condition/present`` does not hold (`NS`).
        case notStored
        /// The item has another CAS value (`EX`).
        case changed
        /// The server cannot carry out the command now; ``MemcachedReply/text`` says why.
        case failed
    }

    /// What became of the command.
    package var status: Status
    /// The value of the item, if it was asked for.
    package var value: ByteBuffer?
    /// The CAS value of the item; after a write the new one.
    package var cas: UInt64 = 0
    /// The number that was stored with the value.
    package var clientFlags: UInt32 = 0
    /// The size of the value, if it was asked for.
    package var size: Int?
    /// The remaining TTL of the item in seconds; `nil` if it does not expire.
    package var secondsLeft: UInt32?
    /// Whether this client, and no other, should load the value.
    package var isWon = false
    /// Whether another client was told already that it should load the value.
    package var isTaken = false
    /// Whether the item was marked as outdated.
    package var isStale = false
    /// The rest of an answer in words: the version of the server, or the reason for a failure.
    package var text = ""
    /// The statistics.
    package var statistics: [String: String] = [:]

    /// Creates an answer.
    ///
    /// - Parameter status: What became of the command.
    package init(_ status: Status) { self.status = status }
}
