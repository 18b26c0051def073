// SPDX-License-Identifier: Apache-2.0

/// What the keys of a cache are called on the server.
///
/// The key 42 of the cache `products` is `PREFIXproducts:42` there: a Python program reads `products:42` through its library,
/// which adds the prefix.
public struct PythonKeyRule: Sendable, Hashable {
    /// What the library puts before each key.
    public var prefix: String
    /// Whether keys begin with the name of the cache and a colon.
    ///
    /// Without it a cache reaches every key of the partner. Two caches of one tier then share their keys, so give each a
    /// tier with another prefix, or different keys.
    public var includesCacheName: Bool

    /// Creates a rule.
    ///
    /// - Parameters:
    ///   - prefix: What the library puts before each key.
    ///   - includesCacheName: Whether keys begin with the name of the cache and a colon.
    public init(prefix: String = "", includesCacheName: Bool = true) {
        self.prefix = prefix
        self.includesCacheName = includesCacheName
    }

    /// What the keys of a cache begin with on the server.
    ///
    /// A colon in the name is written as `%3A`, so that no two caches share a key.
    ///
    /// - Parameter cache: The name of the cache.
    /// - Returns: The start of the keys.
    public func start(of cache: String) -> String {
        guard self.includesCacheName else { return self.prefix }
        var name = ""
        for scalar in cache.unicodeScalars {
            switch scalar {
            case "%": name += "%25"
            case ":": name += "%3A"
            default: name.unicodeScalars.append(scalar)
            }
        }
        return "\(self.prefix)\(name):"
    }
}
