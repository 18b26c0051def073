// SPDX-License-Identifier: Apache-2.0

import HoldfastTiers
import NIOCore

/// A reply of a member.
///
/// Later versions of the protocol append parameters, which are ignored.
struct HazelcastReply: Sendable {
    /// The length of type, correlation id and number of backups.
    private static let headerLength = 13
    /// The endings of the Java exceptions that another attempt would get again.
    private static let permanentFailures = [
        "AccessControlException", "AuthenticationException", "SecurityException", "SerializationException",
        "IllegalArgumentException", "UnsupportedOperationException", "MaxMessageSizeExceeded",
    ]
    /// Those of a member that is shutting down, or is in the smaller part of a split cluster.
    private static let memberFailures = ["HazelcastInstanceNotActiveException", "SplitBrainProtectionException"]

    /// The frames, at least one.
    let frames: [Frame]
    /// The number of partitions of the cluster that sent the reply.
    var partitions: Int32 = 0

    /// Returns the correlation id.
    func number() throws(CacheError) -> Int64 { try self.frames[0].integer(at: 4) }

    /// Checks that this is the reply to a request, and throws the exception of the member if it is one.
    func check(answers request: HazelcastRequest) throws(CacheError) {
        let type: Int32 = try self.frames[0].integer(at: 0)
        if type == request.type + 1 { return }
        throw try self.exception()?.error ?? MessageReader.unreadable
    }

    /// Returns the exception that the reply reports, and whether another member may carry out the request.
    func exception() throws(CacheError) -> (error: CacheError, concernsMember: Bool)? {
        guard try self.frames[0].integer(at: 0, as: Int32.self) == 0 else { return nil }
        // A list of causes, each a structure of a code, a class, a message and a stack trace.
        let (name, message) = (String(buffer: try self.frame(4).content), String(buffer: try self.frame(5).content))
        let isPermanent = Self.permanentFailures.contains(where: name.hasSuffix)
        let error = CacheError(
            isPermanent ? .tierRefused : .tierUnavailable,
            "Hazelcast reports \(name.prefix(200)): \(message.prefix(300))"
        )
        return (error, Self.memberFailures.contains(where: name.hasSuffix))
    }

    /// Reads the reply to an authentication; the status 0 means success.
    func authentication() throws(CacheError) -> (status: UInt8, partitions: Int32) {
        // The UUID of the member (17 bytes) and the serialization version are between them.
        (try self.frames[0].integer(at: Self.headerLength), try self.frames[0].integer(at: Self.headerLength + 19))
    }

    func boolean() throws(CacheError) -> Bool { try self.frames[0].integer(at: Self.headerLength, as: UInt8.self) == 1 }

    func data() throws(CacheError) -> [UInt8]? { try self.frame(1).bytes }

    /// Reads the times of an entry view in milliseconds; `nil` if there is no entry.
    func entryView() throws(CacheError) -> (expiration: Int64, timeToLive: Int64, maximumIdle: Int64)? {
        guard try !self.frame(1).flags.contains(.null) else { return nil }
        let numbers = try self.frame(2)
        return (try numbers.integer(at: 2 * 8), try numbers.integer(at: 8 * 8), try numbers.integer(at: 9 * 8))
    }

    /// Reads the reply to ``MapRequests/fetchKeys(of:pointers:count:)``.
    func fetchedKeys() throws(CacheError) -> (pointers: [Int32], keys: [[UInt8]]) {
        var (position, pointers) = (try self.frame(1).content, [Int32]())
        while let (index, size) = position.readMultipleIntegers(endianness: .little, as: (Int32, Int32).self) {
            pointers += [index, size]
        }
        guard !pointers.isEmpty else { throw MessageReader.unreadable }
        return (pointers, self.frames.dropFirst(3).prefix { !$0.flags.contains(.endStructure) }.compactMap(\.bytes))
    }

    private func frame(_ index: Int) throws(CacheError) -> Frame {
        guard index < self.frames.count else { throw MessageReader.unreadable }
        return self.frames[index]
    }
}
