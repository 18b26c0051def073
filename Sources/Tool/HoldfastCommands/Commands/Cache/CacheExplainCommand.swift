// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import Holdfast
import HoldfastCache
import HoldfastConsole
import HoldfastCore
import HoldfastKit
import HoldfastOperators
import HoldfastRedis
import HoldfastRedisCache
import HoldfastSystem
import HoldfastViews

/// `holdfast cache explain`.
package struct CacheExplainCommand: AsyncParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "explain",
        abstract: "Explain whether services can use the entry of a key, and who loads it.",
        discussion: """
            Example:
              holdfast cache explain products 42

            The command reads the shared entry, not the memory of a service. It finds a load by its lock, if the \
            services keep their locks in the same store. If the Redis user may not read locks, the command prints the \
            reason, and explains the entry without them.

            To find out whether services reject the entry, the command compares it with the options, and where they \
            are not given, with a few other entries. It knows neither the type nor the validation of the values.
            """
    )

    @OptionGroup var target: CacheTarget
    @Argument(help: "The key.") var key: String
    @OptionGroup var settings: EntryOptions
    @OptionGroup var output: FormatOptions

    /// Creates the command for the argument parser.
    package init() {}

    /// Prints the explanation.
    package func run() async throws {
        let cache = try self.target.open()
        let inspector =
            self.settings.unencrypted
            ? cache.inspector : try await self.settings.keys.naming(self.key, in: cache.inspector)
        guard let found = try await inspector.find(self.key) else { return }
        let remainder = try await cache.inspector.remainder(of: found.key)
        let lock = try await self.lock(of: found.key, in: cache.inspector)
        let rejection = try await self.rejection(of: found, in: cache.inspector)
        let explanation = EntryExplanation(
            CacheEntryView(found, formats: .all),
            remainder: remainder,
            lock: lock,
            rejection: rejection
        )
        guard self.output.format == .table else {
            return try Output.line(explanation.json { StatusView.json($0) }.text)
        }
        for line in explanation.lines { try Output.line(line) }
    }

    private func rejection(of found: TierInspector.Inspection, in inspector: TierInspector) async throws
        -> EntryExplanation.Rejection?
    {
        guard found.valid != nil else { return nil }
        let encryption = try self.settings.keys.namingKeys()
        let reader = StoredValueReader(namespace: inspector.namespace, encryption: encryption)
        let deadline = ContinuousClock.now + EntryOptions.searchTime
        return await self.settings.expected.rejection(of: found, in: inspector, reader: reader, until: deadline)
    }

    /// The state of the lock, or the reason why it cannot be read: the entry is explained in both cases.
    private func lock(of key: String, in inspector: TierInspector) async throws -> EntryExplanation.Lock {
        let claim = try await inspector.lockInTier(of: key)
        guard claim.isFree else { return .seen(claim) }
        // A cache may guard its loads with locks.
        let resource = Resource(loadOf: key, in: inspector.namespace)
        let url = try self.target.storage.url()
        var configuration: RedisConfiguration?
        switch url {
        // Several servers keep locks by majority.
        case .redis(let text) where !RedisQuorumConfiguration.names(severalIn: text):
            configuration = try RedisConfiguration(url: text, defaultTimeout: CacheParts.operatorTimeout)
        case .redis, .postgres, .zookeeper: break
        default: return .seen(claim)
        }
        // The command takes no lock.
        configuration?.allowsEviction = true
        do {
            let store =
                try configuration.map { try RedisLockStore(configuration: $0) } ?? StoreFactory.make(url)
            return .seen(try await withLockService(store: store) { try await $0.status(of: resource) })
        } catch let error as LockError {
            return .unknown(configuration.map { Self.words(for: error, configuration: $0) } ?? error.message)
        }
    }

    /// The reason why a lock cannot be read, with the permissions that the Redis user needs.
    private static func words(for error: LockError, configuration: RedisConfiguration) -> String {
        guard (error.underlying as? RedisErrorLine)?.missingPermission == .key else { return error.message }
        let start = configuration.prefix + Resource.loadPrefix
        let keys = RedisPermissions.rules(prefix: start).filter { $0.hasPrefix("~") && $0.contains(start) }
        return "the Redis user has no access to the keys of locks; permit \(keys.joined(separator: " and "))"
    }
}
