// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
package import HoldfastCache
import HoldfastConsole
import HoldfastKit

/// The options that select the cache.
package struct CacheTarget: ParsableArguments {
    /// The name of the cache.
    @Argument(help: "The name of the cache, as in the services that use it.")
    package var namespace: String
    /// The store.
    @OptionGroup package var storage: StoreOptions
    /// The URL of the bus.
    @Option(
        name: .long,
        help: ArgumentHelp(
            "The NATS or Redis server on which services learn of changes, if that is not the store (default: $HOLDFAST_BUS).",
            valueName: "url"
        )
    )
    package var bus: String?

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
            try self.storage.url(),
            timeout: CacheParts.operatorTimeout,
            mayCreate: writing
        )
        let inspector = try TierInspector(parts.tier, namespace: self.namespace)
        return (inspector, TierEditor(inspector, bus: try self.otherBus() ?? parts.bus), parts)
    }

    private func otherBus() throws -> (any CacheBus)? {
        guard let text = self.bus ?? Environment.process["HOLDFAST_BUS"] else { return nil }
        do {
            let url = try StoreURL(text)
            if ["nats", "redis", "file"].contains(url.scheme) {
                return try CacheParts.make(url, timeout: CacheParts.operatorTimeout).bus
            }
            throw CommandFailure(
                ExitStatus.configuration,
                message: "\(url) has no bus; use nats://HOST or redis://HOST"
            )
        } catch let problem as StoreURL.Problem {
            throw CommandFailure(ExitStatus.configuration, message: "the bus cannot be used: \(problem)")
        }
    }
}
