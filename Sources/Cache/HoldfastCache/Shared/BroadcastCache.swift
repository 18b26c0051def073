// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

extension CacheService {
    /// Creates a cache in the memory of this process whose changes reach the other processes on the bus.
    ///
    /// Each process loads and keeps its own values; no tier is used, and values are never encoded. When one process
    /// sets, removes, expires or invalidates entries, the others drop or expire theirs, and do not store what they are
    /// loading for them.
    ///
    /// Nothing can confirm an entry after a lost message, so the cache is emptied then. It is also emptied every
    /// ``CacheServiceConfiguration/sweepInterval`` while the bus is down, and every
    /// ``CacheServiceConfiguration/revalidationInterval``, which limits the effect of a loss that nobody can notice.
    ///
    /// - A silent server is treated as down after at most 15 s with Redis, and about 10 s with NATS.
    /// - The cache is emptied when the bus connects, so `warm` waits for that, at most for `startupTimeout`.
    /// - Nothing orders the `set` calls of different processes. Use `remove` where several change one key.
    /// - With ``CacheConfiguration/encryption``, messages hide keys and tags, and a prefix empties the other processes.
    /// - The level `confirmed` and `writing` throw `invalidArgument`.
    /// - A service without a tier applies all messages on its bus. Applications that share the bus need different names
    ///   for their caches.
    ///
    /// - Parameters:
    ///   - name: The name, the same in all processes: 1 to `CacheLimits.maximumNamespace` bytes.
    ///   - value: The type of values.
    ///   - key: The type of keys.
    ///   - configure: Changes the default configuration.
    /// - Returns: The cache.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument`` when the service has no bus, the name is
    ///   in use, a setting is out of range, or the configuration has a writer or the level
    ///   ``CacheOptions/Consistency/confirmed``.
    public func broadcastCache<Key: CacheKey, Value: Sendable>(
        _ name: String,
        of value: Value.Type = Value.self,
        keyedBy key: Key.Type = Key.self,
        configure: (inout CacheConfiguration<Key, Value>) -> Void = { _ in }
    ) throws(CacheError) -> Cache<Key, Value> {
        // The URL `memory:` stands for one process, which has nobody to tell.
        guard self.bus != nil || self.tier?.traits.servers.first?.isInProcess == true else {
            throw CacheError(
                .invalidArgument,
                "a broadcast cache needs a bus: CacheService(bus:), or a URL with redis:, file: or memory:"
            )
        }
        var configuration = CacheConfiguration<Key, Value>()
        configure(&configuration)
        try configuration.validate()
        try Self.check(name)
        guard configuration.options.consistency != .confirmed else { throw CacheError.cannotConfirm }
        guard configuration.writing == nil else {
            throw CacheError(
                .invalidArgument,
                "a broadcast cache cannot order the writes of several processes; change the source, then remove the key"
            )
        }
        let peers = BusPeers(namespace: name, bus: self.bus, names: try configuration.hiddenNames(in: name))
        let cache = Cache(name: name, configuration: configuration, sharing: .init(peers: peers), service: self) {
            $0.accessor
        }
        return try self.add(cache) { _ in }
    }
}

/// The other processes of a broadcast cache.
///
/// Without a tier there are no versions: every message is newer than what its receiver has.
final class BusPeers: Sendable {
    /// The version in all messages; the one above it stands for a change that has failed.
    private static var version: UInt64 { .max - 1 }

    private let namespace: String
    private let bus: BusPort?
    let names: HiddenNames?

    init(namespace: String, bus: BusPort?, names: HiddenNames?) {
        self.namespace = namespace
        self.bus = bus
        self.names = names
    }

    /// Tells them that the key with a text was set or removed.
    func changed(_ text: String) { self.publish(.changed(key: text, version: Self.version)) }

    /// Tells them that the key with a text was expired.
    func expired(_ text: String) { self.publish(.expired(key: text, version: Self.version)) }

    /// Tells them of an invalidation.
    func invalidated(_ scope: InvalidationScope) { self.publish(.invalidated(scope, generation: Self.version)) }

    private func publish(_ change: BusMessage.Change) {
        // Memory has no limit for keys, tags and prefixes, but a message has.
        guard change.parts?.text.utf8.count ?? 0 <= CacheLimits.maximumKey else { return self.invalidated(.all) }
        self.bus?.publish(self.concealing(change), in: self.namespace)
    }

    private func concealing(_ change: BusMessage.Change) -> BusMessage.Change {
        guard let names = self.names else { return change }
        if case .invalidated = change { return names.concealing(change, of: nil) }
        let key = names.key(change.parts?.text ?? "")
        return names.concealing(change.with(text: key.names[0]), of: key)
    }

    /// Returns a change with its key or tag in clear; one that this process cannot decrypt concerns everything.
    func revealing(_ change: BusMessage.Change) -> BusMessage.Change {
        guard HiddenNames.name(inMessage: change.parts?.text ?? "") != nil else { return change }
        return self.names?.text(of: change).map(change.with(text:)) ?? .invalidated(.all, generation: Self.version)
    }
}

extension CacheCore {
    /// Applies a change by another process to a broadcast cache.
    func receive(_ change: BusMessage.Change, from peers: BusPeers) {
        switch peers.revealing(change) {
        case .changed(let name, _): if let key = self.memory.key(withText: name) { self.drop(key, olderThan: .max) }
        case .expired(let name, _): if let key = self.memory.key(withText: name) { self.expire(key, olderThan: .max) }
        case .invalidated(let scope, _):
            self.invalidate(scope, generation: .max, from: .message)
        case .refreshed, .unknown: break
        }
    }

    /// Empties a broadcast cache, because messages may have been lost.
    ///
    /// Loads in progress are not stored. New callers wait for them and then share the next one, so an outage of the bus
    /// does not multiply slow loads.
    func dropUnconfirmable() {
        self.generations.invalidateAll()
        self.generations.requireRevalidation()
        self.memory.removeAll(.init(.elsewhere, at: self.now), supersedingLoads: false)
    }
}

extension CacheError {
    /// The error of a read at the level `confirmed`.
    static var cannotConfirm: CacheError {
        CacheError(.invalidArgument, "a broadcast cache has no tier that could confirm a value; use memory or source")
    }
}
