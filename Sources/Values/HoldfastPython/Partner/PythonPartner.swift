// SPDX-License-Identifier: Apache-2.0

import HoldfastCodec

/// How a Python cache library stores its entries in Redis, so that Swift programs can share them.
///
/// Take the preset of the library and change what the Python program configures differently:
///
/// ```swift
/// var partner = PythonPartner.djangoRedis(prefix: "shop")
/// partner.values.compression = .zlib()  // COMPRESSOR: django_redis.compressors.zlib.ZlibCompressor
/// ```
///
/// For a library without a preset, compose the three rules yourself.
public struct PythonPartner: Sendable {
    /// The name for messages, such as `django-redis`.
    public var name: String
    /// What the keys are called on the server.
    public var keys: PythonKeyRule
    /// What the values look like.
    public var values: PythonValueRule
    /// How long values live.
    public var expiry: PythonExpiryRule

    /// Creates a partner.
    ///
    /// - Parameters:
    ///   - name: The name for messages.
    ///   - keys: What the keys are called on the server.
    ///   - values: What the values look like.
    ///   - expiry: How long values live.
    public init(
        name: String,
        keys: PythonKeyRule,
        values: PythonValueRule,
        expiry: PythonExpiryRule = PythonExpiryRule()
    ) {
        self.name = name
        self.keys = keys
        self.values = values
        self.expiry = expiry
    }

    /// Returns the codec for caches that this partner shares.
    ///
    /// - Returns: The codec.
    public func codec<Value: Codable & Sendable>() -> PythonCacheCodec<Value> { PythonCacheCodec(self.values) }
}

extension PythonPartner {
    /// django-redis, whose keys are `PREFIX:VERSION:KEY`.
    ///
    /// - Parameters:
    ///   - prefix: The setting `KEY_PREFIX`.
    ///   - version: The setting `VERSION`.
    /// - Returns: The partner.
    public static func djangoRedis(prefix: String = "", version: Int = 1) -> Self {
        PythonPartner(
            name: "django-redis",
            keys: PythonKeyRule(prefix: "\(prefix):\(version):"),
            values: PythonValueRule(.pickle(.four), integers: .django)
        )
    }

    /// Django's own Redis cache, `django.core.cache.backends.redis.RedisCache`.
    ///
    /// - Parameters:
    ///   - prefix: The setting `KEY_PREFIX`.
    ///   - version: The setting `VERSION`.
    /// - Returns: The partner.
    public static func django(prefix: String = "", version: Int = 1) -> Self {
        var partner = Self.djangoRedis(prefix: prefix, version: version)
        partner.name = "Django"
        return partner
    }

    /// Flask-Caching.
    ///
    /// - Parameter prefix: The setting `CACHE_KEY_PREFIX`.
    /// - Returns: The partner.
    public static func flaskCaching(prefix: String = "flask_cache_") -> Self {
        var partner = Self.cachelib(prefix: prefix)
        partner.name = "Flask-Caching"
        return partner
    }

    /// cachelib.
    ///
    /// - Parameter prefix: The argument `key_prefix`.
    /// - Returns: The partner.
    public static func cachelib(prefix: String = "") -> Self {
        var values = PythonValueRule(.pickle(.four), integers: .cachelib)
        values.pickleMark = "!"
        return PythonPartner(name: "cachelib", keys: PythonKeyRule(prefix: prefix), values: values)
    }

    /// dogpile.cache with its Redis backend.
    ///
    /// Set ``PythonExpiryRule/lifeAfterWrite`` to the `expiration_time` of the region, which Redis does not know.
    public static var dogpile: Self {
        var values = PythonValueRule(.pickle(.four))
        values.frame = .dogpile
        return PythonPartner(name: "dogpile.cache", keys: PythonKeyRule(), values: values)
    }

    /// aiocache with its `JsonSerializer`, the default of its Redis cache.
    ///
    /// - Parameter namespace: The argument `namespace`.
    /// - Returns: The partner.
    public static func aiocache(namespace: String = "") -> Self {
        let keys = PythonKeyRule(prefix: namespace.isEmpty ? "" : "\(namespace):")
        return PythonPartner(name: "aiocache", keys: keys, values: PythonValueRule(.json))
    }

    /// cashews.
    ///
    /// - Parameter secret: The argument `secret`, with which values are signed; `nil` without one.
    /// - Returns: The partner.
    public static func cashews(secret: String? = nil) -> Self {
        var values = PythonValueRule(.pickle(.four), integers: .cashews)
        values.bytesMark = "bytes:"
        values.frame = secret.map { .signed(PythonSignature(secret: Array($0.utf8))) } ?? .none
        return PythonPartner(name: "cashews", keys: PythonKeyRule(), values: values)
    }
}
