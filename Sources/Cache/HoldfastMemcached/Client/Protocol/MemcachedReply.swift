// SPDX-License-Identifier: Apache-2.0

public import NIOCore

/// The answer of a server to one command.
@_documentation(visibility: internal)
public struct MemcachedReply: Sendable, Hashable {
    /// What became of the command.
    public enum Status: Sendable, Hashable {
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
    public var status: Status
    /// The value of the item, if it was asked for.
    public var value: ByteBuffer?
    /// The CAS value of the item; after a write the new one.
    public var cas: UInt64 = 0
    /// The number that was stored with the value.
    public var clientFlags: UInt32 = 0
    /// The size of the value, if it was asked for.
    package var size: Int?
    /// The remaining TTL of the item in seconds; `nil` if it does not expire.
    public var secondsLeft: UInt32?
    /// Whether this client, and no other, should load the value.
    public var isWon = false
    /// Whether another client was told already that it should load the value.
    public var isTaken = false
    /// Whether the item was marked as outdated.
    public var isStale = false
    /// The rest of an answer in words: the version of the server, or the reason for a failure.
    public var text = ""
    /// The statistics.
    public var statistics: [String: String] = [:]

    /// Creates an answer.
    ///
    /// - Parameter status: What became of the command.
    public init(_ status: Status) { self.status = status }
}
