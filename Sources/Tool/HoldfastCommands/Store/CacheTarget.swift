// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import Holdfast
import HoldfastCache
import HoldfastConsole
import HoldfastKit
package import HoldfastOperators
import HoldfastSystem
import HoldfastViews

/// The options that select the cache.
package struct CacheTarget: ParsableArguments {
    /// The name of the cache.
    @Argument(help: "The name of the cache, as in the services that use it.")
    package var namespace: String
    /// The store.
    @OptionGroup package var storage: StoreOptions
    /// The bus.
    @OptionGroup package var bus: BusOptions

    /// Creates the options for the argument parser.
    package init() {}

    /// Opens the cache.
    ///
    /// - Parameter writing: Whether the command adds entries, for which it creates a missing directory or bucket.
    /// - Returns: The objects that read and change the cache; nothing is sent yet.
    /// - Throws: ``CommandFailure`` if the store cannot keep a cache, `CacheError` if the name is not valid.
    package func open(writing: Bool = false) throws -> (inspector: TierInspector, editor: TierEditor, parts: CacheParts)
    {
        let parts = try CacheParts.make(
            try self.storage.cachesURL(),
            timeout: CacheParts.operatorTimeout,
            mayCreate: writing
        )
        let inspector = try TierInspector(parts.tier, namespace: self.namespace)
        return (inspector, try self.editor(of: inspector, in: parts), parts)
    }

    /// Returns the editor that names keys and tags as an inspector does.
    func editor(of inspector: TierInspector, in parts: CacheParts) throws -> TierEditor {
        TierEditor(inspector, bus: try BusOptions.open(self.bus.url) ?? parts.bus)
    }

    /// Opens a cache for a removal, and refuses a name that neither the tier nor a process knows.
    package func openExisting(key: String?) async throws -> (
        inspector: TierInspector, editor: TierEditor, parts: CacheParts
    ) {
        let cache = try self.open()
        let caches = TierOperator(tier: cache.parts.tier, bus: try BusOptions.open(self.bus.url) ?? cache.parts.bus)
        do { try await caches.open(self.namespace, key: key, searchingFor: .seconds(3600)) } catch let error
            as CacheError
            where error.code == .tierRefused || error.code == .tierUnavailable
        {
            // The removal may work without the search, as for a user who may not list keys. Otherwise it reports the cause.
        }
        return cache
    }
}

/// The option `--bus`.
package struct BusOptions: ParsableArguments {
    /// The URL of the bus.
    @Option(
        name: .customLong("bus"),
        help: ArgumentHelp(
            "Where services learn of changes, if that is not the store: \(StoreKind.with(.bus).names) (default: $HOLDFAST_BUS).",
            valueName: "url"
        )
    )
    package var url: String?

    /// Creates the options for the argument parser.
    package init() {}

    /// Opens the bus at a URL, or that of the environment; `nil` if there is neither.
    static func open(_ url: String?) throws -> (any CacheBus)? {
        guard let text = url ?? Environment.process["HOLDFAST_BUS"] else { return nil }
        do {
            let url = try StoreURL(text)
            if url.has(.bus) {
                return try CacheParts.make(url, timeout: CacheParts.operatorTimeout).bus
            }
            throw CommandFailure(
                ExitStatus.configuration,
                message: "\(url) has no bus; use \(StoreKind.with(.bus).forms)"
            )
        } catch let problem as StoreURL.Problem {
            throw CommandFailure(ExitStatus.configuration, message: "the bus cannot be used: \(problem)")
        }
    }
}
