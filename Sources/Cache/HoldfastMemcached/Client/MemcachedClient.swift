// SPDX-License-Identifier: Apache-2.0

import HoldfastConnection
package import HoldfastCore
import NIOCore

/// A client of one or several Memcached servers.
///
/// ```swift
/// let client = try MemcachedClient(MemcachedConfiguration(url: "memcached://cache-1,cache-2"))
/// try await client.set("greeting", value: Array("hello".utf8), life: .seconds(60))
/// let item = try await client.get("greeting")
/// ```
///
/// Connections open at the first use, and are closed when the object is released.
package final class MemcachedClient: Sendable {
    /// An item.
    package struct Item: Sendable, Hashable {
        /// The value.
        package let value: [UInt8]
        /// The number that was stored with the value.
        package let clientFlags: UInt32
        /// Identifies this state of the item, for the condition `.unchanged` of a write.
        package let cas: UInt64
    }

    /// The servers and options.
    package let configuration: MemcachedConfiguration
    /// Which server has which key.
    package let ring: ServerRing
    /// The connections to each server, in the order of the configuration.
    package let pools: [MemcachedPool]

    /// Creates a client without connecting yet.
    ///
    /// - Parameter configuration: The servers and options.
    /// - Throws: ``MemcachedError`` with code ``MemcachedError/Code/invalidArgument`` if a setting is out of its range,
    ///   a file for TLS cannot be read, or the build has no TLS.
    package init(_ configuration: MemcachedConfiguration) throws(MemcachedError) {
        try configuration.check()
        self.configuration = configuration
        self.ring = ServerRing(configuration.servers.map(\.node), placement: configuration.placement)
        // All connections share one context for TLS.
        var secured = configuration
        secured.secure = try configuration.securing()
        self.pools = configuration.servers.map { MemcachedPool(to: $0, configuration: secured) }
    }

    /// Returns the connections to the server that has a key.
    ///
    /// - Parameter key: The key.
    /// - Returns: The connections.
    package func pool(for key: String) -> MemcachedPool { self.pools[self.ring.index(of: key)] }

    /// Reads an item.
    ///
    /// - Parameter key: The key.
    /// - Returns: The item, or `nil` if there is none.
    /// - Throws: ``MemcachedError``.
    package func get(_ key: String) async throws(MemcachedError) -> Item? {
        let reply = try await self.send(.get(MetaGet(key)), about: key)
        guard let value = reply.value else { return nil }
        return Item(value: Array(value.readableBytesView), clientFlags: reply.clientFlags, cas: reply.cas)
    }

    /// Writes an item.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - value: The value.
    ///   - life: The TTL of the item.
    ///   - condition: When the write takes effect.
    /// - Returns: Whether it took effect.
    /// - Throws: ``MemcachedError``.
    @discardableResult
    package func set(
        _ key: String,
        value: [UInt8],
        life: MetaSet.Life = .unlimited,
        condition: MetaSet.Condition = .always
    ) async throws(MemcachedError) -> Bool {
        let command = MetaSet(key, value: value, life: life, condition: condition)
        return try await self.send(.set(command), about: key).status == .done
    }

    /// Deletes an item.
    ///
    /// - Parameter key: The key.
    /// - Returns: Whether there was one.
    /// - Throws: ``MemcachedError``.
    @discardableResult
    package func delete(_ key: String) async throws(MemcachedError) -> Bool {
        try await self.send(.delete(MetaDelete(key)), about: key).status == .done
    }

    private func send(_ command: MemcachedCommand, about key: String) async throws(MemcachedError) -> MemcachedReply {
        let reply = try await self.pool(for: key).send([command]).replies[0]
        if reply.status == .failed { throw reply.failure }
        return reply
    }
}

extension MemcachedReply {
    /// The error for an answer with the status ``Status/failed``.
    package var failure: MemcachedError {
        if self.text.contains("too large") {
            return MemcachedError(
                .valueTooLarge,
                message: "the value is larger than the Memcached server accepts; start it with a higher -I"
            )
        }
        return MemcachedError(.unavailable, message: "the Memcached server cannot carry out a command (\(self.text))")
    }
}
