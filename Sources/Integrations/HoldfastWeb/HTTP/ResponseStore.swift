// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || HTTPClient
public import HoldfastCache

extension CacheService {
    /// Creates a cache of HTTP responses in the memory of this process.
    ///
    /// The cache uses up to 64 MiB of memory. Responses that do not define how long they are fresh are fresh for one
    /// minute. `configure` can change both values.
    ///
    /// - Parameters:
    ///   - name: The name of the cache.
    ///   - configure: Changes the configuration.
    /// - Returns: The cache.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument`` if the name is in use or a setting is out
    ///   of range.
    public func responses(
        _ name: String,
        configure: (inout CacheConfiguration<String, CachedResponse>) -> Void = { _ in }
    ) throws(CacheError) -> Cache<String, CachedResponse> {
        try self.cache(name, of: CachedResponse.self, keyedBy: String.self) { configuration in
            configuration.keepResponses()
            configure(&configuration)
        }
    }

    /// Creates a cache of HTTP responses that all processes share.
    ///
    /// - Parameters:
    ///   - name: The name of the cache, which must be the same in all processes.
    ///   - configure: Changes the configuration, as in ``responses(_:configure:)``.
    /// - Returns: The cache.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument`` if the service has no tier, the name is
    ///   in use, or a setting is out of range.
    public func sharedResponses(
        _ name: String,
        configure: (inout CacheConfiguration<String, CachedResponse>) -> Void = { _ in }
    ) throws(CacheError) -> SharedCache<String, CachedResponse> {
        try self.sharedCache(
            name,
            of: CachedResponse.self,
            keyedBy: String.self,
            codec: CachedResponseCodec()
        ) { configuration in
            configuration.keepResponses()
            configure(&configuration)
        }
    }
}

extension CacheConfiguration<String, CachedResponse> {
    /// Sets the defaults of response caches; `maximumBody` limits the size of an entry.
    fileprivate mutating func keepResponses() {
        self.capacity = .weight(64 << 20)
        self.weigher = { key, response in key.utf8.count + response.size }
        self.options.timeToLive = .seconds(60)
        self.maximumSharedValue = CacheLimits.largestValue
    }
}

extension CachedResponse: MemorySized {
    /// The same as ``size``.
    public var heapBytes: Int { self.size }
}

/// A cache of responses, either in the memory of this process or shared by all processes.
package enum ResponseStore: Sendable {
    /// A cache of this process.
    case local(Cache<String, CachedResponse>)
    /// A cache that all processes share.
    case shared(SharedCache<String, CachedResponse>)

    /// The memory of this process, which also runs the loads.
    package var memory: Cache<String, CachedResponse> {
        switch self {
        case .local(let cache): cache
        case .shared(let cache): cache.memory
        }
    }

    /// The default options of entries.
    package var options: CacheOptions { self.memory.options }

    /// Returns a fresh entry from memory.
    package func cached(_ key: String) -> CachedResponse? { self.memory.cached(key) }

    /// Returns a fresh entry from memory or from the shared tier.
    package func get(_ key: String) async throws -> CachedResponse? {
        switch self {
        case .local(let cache): cache.cached(key)
        case .shared(let cache): try await cache.get(key)
        }
    }

    /// Returns an entry, or the error that prevented it.
    package func entry(
        of key: String,
        options: CacheOptions,
        loader: @escaping Cache<String, CachedResponse>.Loader
    ) async -> Result<CachedResponse, any Error> {
        do {
            return .success(try await self.memory.value(for: key, options: options, loader: loader))
        } catch {
            return .failure(error)
        }
    }

    /// Removes an entry.
    package func remove(_ key: String) async throws {
        switch self {
        case .local(let cache): cache.remove(key)
        case .shared(let cache): try await cache.remove(key)
        }
    }

    /// Invalidates all entries with a tag.
    package func invalidate(tag: String) async throws {
        switch self {
        case .local(let cache): cache.invalidate(tag: tag)
        case .shared(let cache): try await cache.invalidate(tag: tag)
        }
    }
}
#endif
