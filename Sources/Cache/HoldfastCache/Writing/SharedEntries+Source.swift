// SPDX-License-Identifier: Apache-2.0

import Holdfast

// Writing to the source through a shared cache.
extension SharedEntries {
    func writeToSource(_ value: Value, for key: Key, options: CacheOptions?) async throws {
        let options = try self.checked(options, for: key)
        // Checked first, because a value that the tier rejects must not reach the source either.
        _ = try self.entry(.value(value), for: key, options: options, after: .empty, by: self.beginChange())
        try await self.changeSource(to: value, for: key, options: options) {
            try await self.storeQueued(.value(value), for: key, options: options)
        }
    }

    /// Changes a key in the source; `nil` removes it.
    ///
    /// - Parameters:
    ///   - value: The value.
    ///   - key: The key.
    ///   - options: Options of the entry.
    ///   - storeQueued: Stores the change while it waits in the queue of write-behind.
    /// - Throws: As ``AsyncCache/writeToSource(_:for:options:)``.
    private func changeSource(
        to value: Value?,
        for key: Key,
        options: CacheOptions,
        storeQueued: () async throws -> Void
    )
        async throws
    {
        try CacheLimits.check([self.name(of: key)], in: self.memory.name)
        let action = value.map(CacheAction.set) ?? .remove
        var write = SourceWrite(cache: self.memory, key: key, action: action) { try await self.remove(key) }
        guard !self.memory.writesBehind else { return try await write.run(apply: storeQueued) }
        let through = SharedWriteThrough(key, in: self, options: options)
        write.renewHoldOff = { try await through.renewHoldOff() }
        write.expire = { try await through.expire() }
        defer { through.end() }
        try await write.run {
            try await self.memory.service.endingWrites.run { try await through.store(value) }
        } prepare: {
            try await through.prepare()
        }
    }

    /// Stores a change that waits in the queue of write-behind.
    private func storeQueued(_ content: Content<Value>, for key: Key, options: CacheOptions) async throws {
        try await self.memory.source?.behind?.storeEntry(of: key) {
            try await self.store(content, for: key, options: options, purpose: .queuedChange)
        }
    }

    func removeFromSource(_ key: Key) async throws {
        try await self.changeSource(to: nil, for: key, options: self.memory.options) {
            // Until the source has the removal, the tier has a negative entry with the TTL of a value.
            var options = self.memory.options
            options.negativeTimeToLive = nil
            options.tags = self.memory.keyTags(key)
            try options.validate()
            try await self.storeQueued(.notFound, for: key, options: options)
        }
    }
}
