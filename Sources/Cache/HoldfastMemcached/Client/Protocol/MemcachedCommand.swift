// SPDX-License-Identifier: Apache-2.0

package import NIOCore

/// A command of the meta protocol, or one of the few text commands that it lacks.
package enum MemcachedCommand: Sendable {
    /// Reads an item: `mg`.
    case get(MetaGet)
    /// Writes an item: `ms`.
    case set(MetaSet)
    /// Deletes an item: `md`.
    case delete(MetaDelete)
    /// Does nothing; the server answers in order: `mn`.
    case noOperation
    /// Asks for the version of the server.
    case version
    /// Asks for statistics: all general ones for an empty text, or those of a group such as `settings`.
    case statistics(String)
    /// Lists the keys of all items, with `lru_crawler metadump hash`.
    ///
    /// The server walks its hash table. With `all` it would walk its LRU lists, and miss items that move between them.
    ///
    /// The function gets each key, percent-encoded as the server sends it, on the thread of the connection. The server
    /// lists for one client at a time. A long list delays the other commands of the connection.
    case listKeys(@Sendable (Substring) -> Void)
    /// Logs in to a server that was started with a file of users (`-Y`).
    case login(user: String, password: String)

    /// The maximum length of a key, in bytes.
    package static let maximumKey = 250

    /// Checks what the command contains.
    ///
    /// - Throws: ``MemcachedError`` with code ``MemcachedError/Code/invalidArgument``.
    package func check() throws(MemcachedError) {
        switch self {
        case .get(let command): try Self.check(key: command.key)
        case .set(let command): try Self.check(key: command.key)
        case .delete(let command): try Self.check(key: command.key)
        case .statistics(let group):
            guard group.utf8.allSatisfy({ (0x61...0x7A).contains($0) || $0 == 0x5F }) else {
                throw MemcachedError(.invalidArgument, message: "a group of statistics has letters only")
            }
        case .noOperation, .version, .listKeys, .login: break
        }
    }

    private static func check(key: String) throws(MemcachedError) {
        guard (1...Self.maximumKey).contains(key.utf8.count) else {
            throw MemcachedError(
                .invalidArgument,
                message: "a key of Memcached has 1 to \(Self.maximumKey) bytes, this one \(key.utf8.count)"
            )
        }
        guard key.utf8.allSatisfy({ $0 > 0x20 && $0 != 0x7F }) else {
            throw MemcachedError(.invalidArgument, message: "a key of Memcached has no spaces and control characters")
        }
    }
}

/// A read of an item.
package struct MetaGet: Sendable, Hashable {
    /// The key.
    package var key: String
    /// Whether the answer has the value.
    package var returnsValue: Bool
    /// Creates an empty item when there is none, with this TTL in seconds.
    ///
    /// The answer tells one client that it created the item, see ``MemcachedReply/isWon``.
    package var placeholderLife: UInt32?
    /// Lets one client win the right to renew the item when fewer than this number of seconds are left.
    package var renewBelow: UInt32?
    /// Sets the time to live of the item, in seconds.
    package var touch: UInt32?
    /// Leaves the value out if the item still has this CAS value.
    ///
    /// Servers before ``MemcachedProcess/Version/leavesOutKnownValues`` do not know this.
    package var knownCAS: UInt64?
    /// Whether the answer has the size of the value.
    package var returnsSize = false

    /// Creates a read.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - returnsValue: Whether the answer has the value.
    ///   - placeholderLife: Creates an empty item when there is none, with this TTL in seconds.
    package init(_ key: String, returnsValue: Bool = true, placeholderLife: UInt32? = nil) {
        self.key = key
        self.returnsValue = returnsValue
        self.placeholderLife = placeholderLife
        self.renewBelow = nil
        self.touch = nil
        self.knownCAS = nil
    }
}

/// A write of an item.
package struct MetaSet: Sendable, Hashable {
    /// When a write takes effect.
    package enum Condition: Sendable, Hashable {
        /// Always.
        case always
        /// If there is no item.
        case absent
        /// If there is an item.
        case present
        /// If the item still has this CAS value.
        case unchanged(UInt64)
    }

    /// The TTL of an item.
    package enum Life: Sendable, Hashable {
        /// Until the server needs the memory.
        case unlimited
        /// A number of seconds, up to ``longest``.
        case seconds(UInt32)
        /// Not at all: the write only removes what was there.
        case none

        /// The longest time to live in seconds, 30 days.
        ///
        /// The server takes higher numbers for a date.
        package static let longest: UInt32 = 30 * 24 * 60 * 60
    }

    /// The key.
    package var key: String
    /// Bytes that are stored before ``value``.
    package var head: [UInt8]
    /// The value.
    package var value: [UInt8]
    /// A number that the server stores with the value, and gives to every client that reads it.
    package var clientFlags: UInt32
    /// The TTL of the item.
    package var life: Life
    /// When the write takes effect.
    package var condition: Condition

    /// Creates a write.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - value: The value.
    ///   - clientFlags: A number that is stored with the value.
    ///   - life: The TTL of the item.
    ///   - condition: When the write takes effect.
    package init(
        _ key: String,
        value: [UInt8],
        clientFlags: UInt32 = 0,
        life: Life = .unlimited,
        condition: Condition = .always
    ) {
        self.key = key
        self.head = []
        self.value = value
        self.clientFlags = clientFlags
        self.life = life
        self.condition = condition
    }
}

/// A deletion of an item.
package struct MetaDelete: Sendable, Hashable {
    /// The key.
    package var key: String
    /// Deletes the item only if it still has this CAS value; `nil` for always.
    package var cas: UInt64?

    /// Creates a deletion.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - cas: The CAS value that the item must have; `nil` for any.
    package init(_ key: String, cas: UInt64? = nil) {
        self.key = key
        self.cas = cas
    }
}

// MARK: - Encoding

extension MemcachedCommand {
    /// Writes the command as it is sent.
    ///
    /// - Parameter buffer: The buffer to which the bytes are appended.
    package func encode(into buffer: inout ByteBuffer) {
        switch self {
        case .get(let command): Self.encode(command, into: &buffer)
        case .set(let command): Self.encode(command, into: &buffer)
        case .delete(let command):
            buffer.writeString("md \(command.key)")
            if let cas = command.cas { buffer.writeString(" C\(cas)") }
            buffer.writeStaticString("\r\n")
        case .noOperation: buffer.writeStaticString("mn\r\n")
        case .version: buffer.writeStaticString("version\r\n")
        case .statistics(let group): buffer.writeString(group.isEmpty ? "stats\r\n" : "stats \(group)\r\n")
        case .listKeys: buffer.writeStaticString("lru_crawler metadump hash\r\n")
        case .login(let user, let password):
            // A server without users takes this for the write of an item. The time -1 makes it expire at once, so that
            // no password stays in the cache.
            let secret = "\(user) \(password)"
            buffer.writeString("set auth 0 -1 \(secret.utf8.count)\r\n\(secret)\r\n")
        }
    }

    private static func encode(_ command: MetaGet, into buffer: inout ByteBuffer) {
        buffer.writeStaticString("mg ")
        buffer.writeString(command.key)
        buffer.writeStaticString(command.returnsValue ? " v c t f" : " c t f")
        if command.returnsSize { buffer.writeStaticString(" s") }
        if let seconds = command.placeholderLife { buffer.writeString(" N\(seconds)") }
        if let seconds = command.renewBelow { buffer.writeString(" R\(seconds)") }
        if let seconds = command.touch { buffer.writeString(" T\(seconds)") }
        if let cas = command.knownCAS { buffer.writeString(" C\(cas)") }
        buffer.writeStaticString("\r\n")
    }

    private static func encode(_ command: MetaSet, into buffer: inout ByteBuffer) {
        buffer.reserveCapacity(minimumWritableBytes: command.head.count + command.value.count + 320)
        buffer.writeStaticString("ms ")
        buffer.writeString(command.key)
        buffer.writeString(" \(command.head.count + command.value.count) c")
        if command.clientFlags != 0 { buffer.writeString(" F\(command.clientFlags)") }
        switch command.life {
        case .unlimited: break
        case .seconds(let seconds): buffer.writeString(" T\(max(1, min(seconds, MetaSet.Life.longest)))")
        case .none: buffer.writeStaticString(" T-1")
        }
        switch command.condition {
        case .always: break
        case .absent: buffer.writeStaticString(" ME")
        case .present: buffer.writeStaticString(" MR")
        case .unchanged(let cas): buffer.writeString(" C\(cas)")
        }
        buffer.writeStaticString("\r\n")
        buffer.writeBytes(command.head)
        buffer.writeBytes(command.value)
        buffer.writeStaticString("\r\n")
    }
}
