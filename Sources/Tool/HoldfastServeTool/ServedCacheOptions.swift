// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import ArgumentParser
import Holdfast
import HoldfastCache
import HoldfastCommands
import HoldfastConsole
import HoldfastViews
import HoldfastSystem

/// The shared caches that the server shows.
struct ServedCacheOptions: ParsableArguments {
    @Option(
        name: .long,
        help: ArgumentHelp(
            "Where services learn of changes, if that is not the store of the caches: \(StoreKind.with(.bus).names) (default: $HOLDFAST_BUS).",
            valueName: "url"
        )
    )
    var cachesBus: String?

    /// The options by the keys of their settings.
    var values: [String: String?] { ["caches.bus": self.cachesBus] }

    /// Opens the caches, with connections of their own.
    ///
    /// - Parameters:
    ///   - settings: The settings.
    ///   - storage: The stores, with the setting `caches.store`.
    ///   - locks: The lock service, which knows who loads a key.
    /// - Returns: The caches, or `nil` if there are none. Nothing is sent yet.
    /// - Throws: ``CommandFailure`` if a setting cannot be used or has no effect.
    static func open(_ settings: ServeSettings, beside storage: StoreOptions, locks: LockService) throws
        -> TierOperator?
    {
        let bus = settings["caches.bus"]
        let origins = ["caches.store", "caches.bus"].filter { settings[$0] != nil }.map(settings.origin)
        do {
            if let caches = try storage.cacheOperator(bus: bus, locks: locks) { return caches }
        } catch {
            let reason = (error as? CommandFailure)?.message ?? (error as? CacheError)?.message ?? "\(error)"
            guard origins.isEmpty else {
                throw CommandFailure(setting: "\(origins.joined(separator: " or ")): \(reason)")
            }
            guard try storage.secondURLText() == nil else { throw error }
            // Nobody has asked for caches, so they must not keep the server from serving locks.
            Output.note("caches are not served: \(TerminalText.escaped(reason))")
            return nil
        }
        guard bus == nil else {
            throw CommandFailure(
                setting: "\(origins[origins.count - 1]) has no effect without a store that keeps caches; "
                    + "set caches.store to \(StoreKind.with(.caches).names)"
            )
        }
        return nil
    }
}
#endif
