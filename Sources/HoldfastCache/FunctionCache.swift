// SPDX-License-Identifier: Apache-2.0

// What `@Cached` needs of a cache besides its public API.
extension Cache {
    /// Returns the entity tag of the entry in memory, without counting a read.
    package func entityTag(of key: Key) -> String? {
        let hash = Self.hash(key)
        return self.locked(hash) { $0.peek(key, hash: hash)?.1.entityTag }
    }

    /// Keeps an object alive for as long as the error of a load that fails now can be returned to other callers.
    package func retainDuringBackoff(_ object: some AnyObject & Sendable) {
        // The backoff has jitter, and begins a little later.
        let end = self.now.after(self.options.errorBackoff).after(self.options.errorBackoff)
        _ = self.service.timers.schedule(at: end) { withExtendedLifetime(object) {} }
    }
}

extension SharedCache {
    /// The memory of this process, which also runs the loads.
    package var local: Cache<Key, Value> { self.memory }
}
