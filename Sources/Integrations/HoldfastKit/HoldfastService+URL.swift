// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
public import HoldfastCore
import HoldfastSystem
public import Logging
public import Metrics

#if Configuration
public import Configuration
#endif

extension HoldfastService {
    /// Creates locks and caches in the store of a URL; nothing is sent before the service runs.
    ///
    /// | URL | locks and shared caches reach |
    /// |---|---|
    /// | `redis://HOST`, or any other Redis URL | all processes that use the server |
    /// | `postgres://USER@HOST/DATABASE`, with the trait `Postgres` | all processes that use the database |
    /// | `zookeeper://HOST,HOST,HOST/PATH`, with the trait `ZooKeeper` | locks: all processes that use the path; no shared caches |
    /// | `file:/DIRECTORY` | all processes of this machine that use the directory |
    /// | `memory:` | this service |
    /// | `sqlite:PATH` | locks: all processes of this machine that use the file; no shared caches |
    ///
    /// On a Redis that evicts keys, caches work. Calls of `locks` throw `storeRefused` there, unless the URL has
    /// `eviction=allow`.
    /// Without that setting, load locks use separate connections, and `lockObserver` does not see them.
    ///
    /// With several Redis hosts, locks use Redlock and entries are spread over the servers. The first server carries
    /// the bus, so name the same one first everywhere. The path of `file:` is not percent-decoded. `memory:` encodes
    /// values, evicts beyond 256 MiB, and can need about twice that memory.
    ///
    /// - Parameters:
    ///   - url: The URL, as `holdfast --store` takes it.
    ///   - cachesURL: The URL of another store for shared caches, sessions and the reports for operators: Redis, PostgreSQL,
    ///     `file:/DIRECTORY` or `memory:`. It also lets one process load a key for all.
    ///   - logger: Gets the log of locks, jobs and caches. Without one, failures go to standard error.
    ///   - metrics: Gets their metrics, such as `MetricsSystem.factory`.
    ///   - clock: The clock of leases, lifetimes and schedules; replace it in tests, with the URL `memory:`.
    ///   - configuration: Settings and further observers.
    /// - Throws: `LockError` or `CacheError` with code `invalidArgument` when a URL or a setting is invalid.
    public convenience init(
        url: String,
        cachesURL: String? = nil,
        logger: Logger? = nil,
        metrics: (any MetricsFactory)? = nil,
        clock: any LeaseClock = ContinuousClock(),
        configuration: HoldfastConfiguration = HoldfastConfiguration()
    ) throws {
        try self.init(
            ServiceParts.make(url, cachesURL: cachesURL, clock: clock),
            logger: logger,
            metrics: metrics,
            configuration: configuration
        )
    }

    /// Creates locks and caches in the store that the environment variable `HOLDFAST_STORE` names.
    ///
    /// If `HOLDFAST_CACHES_STORE` is set, shared caches, sessions and reports are in that store.
    ///
    /// - Parameters:
    ///   - defaultURL: The URL to use if the variable is not set. Without one, that is an error, so that a forgotten
    ///     variable cannot give each process locks of its own.
    ///   - logger: Gets the log of locks, jobs and caches. Without one, failures go to standard error.
    ///   - metrics: Gets their metrics, such as `MetricsSystem.factory`.
    ///   - configuration: Settings and further observers.
    /// - Returns: The service, which is not running yet.
    /// - Throws: As ``init(url:cachesURL:logger:metrics:clock:configuration:)``; also when a variable is empty, or the first is missing and has no default.
    public static func fromEnvironment(
        default defaultURL: String? = nil,
        logger: Logger? = nil,
        metrics: (any MetricsFactory)? = nil,
        configuration: HoldfastConfiguration = HoldfastConfiguration()
    ) throws -> HoldfastService {
        let url = try Self.url(from: getenv("HOLDFAST_STORE").map { String(cString: $0) }, default: defaultURL)
        let cachesURL = getenv("HOLDFAST_CACHES_STORE").map { String(cString: $0) }
        if let cachesURL, URLText.trimmed(cachesURL).isEmpty {
            throw LockError(.invalidArgument, "HOLDFAST_CACHES_STORE is empty; set it to a URL, or unset it")
        }
        return try HoldfastService(
            url: url,
            cachesURL: cachesURL,
            logger: logger,
            metrics: metrics,
            configuration: configuration
        )
    }

    /// Chooses between the value of `HOLDFAST_STORE` and a default.
    package static func url(from variable: String?, default defaultURL: String?) throws(LockError) -> String {
        let advice = "set it to a URL, such as redis://HOST or file:/DIRECTORY"
        // A variable that was not filled in was meant to name a server, which the default does not replace.
        if let variable, URLText.trimmed(variable).isEmpty {
            throw LockError(.invalidArgument, "HOLDFAST_STORE is empty; \(advice)")
        }
        guard let url = variable ?? defaultURL else {
            throw LockError(.invalidArgument, "HOLDFAST_STORE is not set; \(advice)")
        }
        return url
    }

    #if Configuration
    /// Creates locks and caches in the store that the key `store` of a swift-configuration reader names.
    ///
    /// The optional key `caches.store` names another store for shared caches, sessions and reports. With a reader that is
    /// scoped to `holdfast`, the provider of environment variables reads `HOLDFAST_STORE` and `HOLDFAST_CACHES_STORE`. The
    /// values count as secrets, because a URL can contain a password.
    ///
    /// The optional key `caches.guardsLoadsWithLocks` (`HOLDFAST_CACHES_GUARDS_LOADS_WITH_LOCKS`) replaces that setting.
    ///
    /// - Parameters:
    ///   - config: The reader.
    ///   - configuration: Settings and observers.
    /// - Throws: The reader's error when the key is missing; otherwise as ``init(url:cachesURL:logger:metrics:clock:configuration:)``.
    public convenience init(config: ConfigReader, configuration: HoldfastConfiguration = HoldfastConfiguration()) throws
    {
        var configuration = configuration
        let key: ConfigKey = "caches.guardsLoadsWithLocks"
        // A text that is no Boolean must not count as a missing key.
        if config.bool(forKey: key) != nil || config.string(forKey: key) != nil {
            configuration.caches.guardsLoadsWithLocks = try config.requiredBool(forKey: key)
        }
        try self.init(
            url: try config.requiredString(forKey: "store", isSecret: true),
            cachesURL: config.string(forKey: "caches.store", isSecret: true),
            configuration: configuration
        )
    }
    #endif
}

/// Runs locks and caches in the store of a URL during a closure.
///
/// ```swift
/// try await withHoldfast(url: "redis://localhost") { holdfast in
///     try await holdfast.locks.withLock("nightly") { _ in try await report() }
/// }
/// ```
///
/// However the closure ends, the caches are drained and the locks stop.
///
/// - Parameters:
///   - url: A Redis, PostgreSQL or ZooKeeper URL, `file:/DIRECTORY`, `sqlite:PATH` or `memory:`.
///   - cachesURL: The URL of another store for shared caches, sessions and the reports for operators.
///   - logger: Gets the log of locks, jobs and caches. Without one, failures go to standard error.
///   - clock: The clock of leases, lifetimes and schedules; replace it in tests, with the URL `memory:`.
///   - configuration: Settings and further observers.
///   - body: The work. It runs in a child task, in the caller's isolation.
/// - Returns: The result of the work.
/// - Throws: The error of the work; `LockError` when the URL is invalid or the store refuses this program.
public func withHoldfast<Result>(
    url: String,
    cachesURL: String? = nil,
    logger: Logger? = nil,
    clock: any LeaseClock = ContinuousClock(),
    configuration: HoldfastConfiguration = HoldfastConfiguration(),
    _ body: (HoldfastService) async throws -> Result
) async throws -> Result {
    let service = try HoldfastService(
        url: url,
        cachesURL: cachesURL,
        logger: logger,
        clock: clock,
        configuration: configuration
    )
    return try await withHoldfast(service, body)
}
