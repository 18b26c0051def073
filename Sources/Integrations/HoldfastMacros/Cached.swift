// SPDX-License-Identifier: Apache-2.0

#if Macros
/// Caches the results of a function.
///
/// ```swift
/// actor Shop {
///     let products: Cache<String, Product>
///
///     @Cached("product/{id}", in: \Shop.products, timeToLive: .seconds(300))
///     func product(id: Int) async throws -> Product { try await self.database.product(id) }
///
///     func rename(id: Int, to name: String) async throws {
///         try await self.database.rename(id, to: name)
///         self.products.remove(Self.productKey(id: id))
///     }
/// }
/// ```
///
/// The body runs if the cache has no fresh value. Other callers with the same key wait for it, and get the same result
/// or error. Like every loader of a cache, the body runs in a task of the ``CacheService``.
///
/// The key is a string with parameters in braces, so the cache must have keys of type `String`. The braces can also
/// contain a member of a parameter (`{order.id}`) or of the type (`{self.region}`). A value is a ``CacheKey``, a
/// `UUID`, a `Bool` or an optional ``CacheKey``. Different values always result in different keys. Each parameter must
/// be in the key or in `ignoring`.
///
/// Without a string, the function must have one parameter, which is the key. The cache must have keys of the same type:
///
/// ```swift
/// @Cached(in: \Shop.products)
/// func product(id: Int) async throws -> Product { … }
/// ```
///
/// A function never gets the result of another one. If two functions have the same key in one cache, the entry belongs
/// to the one that came first, and the other one runs without the cache. To share entries, let one call the other.
///
/// For a function `product(id:)`, the macro adds two functions: `productKey(id:)` returns the key for `remove`,
/// `expire`, `set` and `explain`, and the private function `productWithoutCache(id:)` runs the body.
///
/// If several macros replace the body of a function, Swift uses one of them and ignores the others. Therefore the
/// compiler reports an error if a function has `@Cached` and another attribute that can be such a macro.
///
/// **Equal keys.** An entry carries a fingerprint of its function as its entity tag: of the name, the parameters and
/// the type on which it is called, so a subclass has another one. A function returns entries with its own fingerprint,
/// and entries without one, as from `set` or `value(for:)`. For an entry of another function that has loaded values in
/// this process, it runs uncached and reports a `RejectedValue`. It replaces any other entry, such as one of a function
/// that was renamed.
///
/// In braces, a UUID is in upper case, as in `"\(id)"`, also if it is optional or a raw value. An actor runs other
/// calls while the function waits for its load, as at every `await`.
///
/// - Parameters:
///   - key: The key, with parameters in braces, or `nil` to use the only parameter as the key.
///   - cache: A ``Cache`` or a ``SharedCache``: a key path of the type that declares the function, or a static or
///     global constant.
///   - timeToLive: The time for which a result is fresh, or `nil` for the time to live of the cache.
///   - tags: Tags of the entry, with parameters in braces, in addition to those of the cache.
///   - ignoring: The names of parameters that do not change the result, such as a logger.
@attached(body)
@attached(peer, names: suffixed(Key), suffixed(WithoutCache))
public macro Cached<Store>(
    _ key: String? = nil,
    in cache: Store,
    timeToLive: Duration? = nil,
    tags: [String] = [],
    ignoring: [String] = []
) = #externalMacro(module: "HoldfastMacrosPlugin", type: "CachedMacro")
#endif
