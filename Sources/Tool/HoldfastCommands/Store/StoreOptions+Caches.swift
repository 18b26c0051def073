// SPDX-License-Identifier: Apache-2.0

package import Holdfast
package import HoldfastCache
package import HoldfastConsole
import HoldfastKit
import HoldfastSystem
package import HoldfastViews

/// The shared caches, which are in the store of the locks unless there is a second URL.
extension StoreOptions {
    private static let variable = "HOLDFAST_CACHES_STORE"

    /// The text of the second URL.
    ///
    /// The variable belongs to `HOLDFAST_STORE`. Beside `--store`, it could name the caches of another service.
    package func secondURLText(environment: Environment = .process) throws -> String? {
        if let text = self.cachesStore { return text }
        if let file = self.storeFile { return try SecretFile.value(of: Self.variable, in: file) }
        return self.store == nil ? environment[Self.variable] : nil
    }

    /// The second URL; `nil` without one, and for `none`.
    ///
    /// - Throws: ``CommandFailure`` if it cannot be read, or if its store keeps no caches.
    package func secondURL() throws -> StoreURL? {
        guard let text = try self.secondURLText(), text != "none" else { return nil }
        let problem: String
        do {
            let url = try StoreURL(text)
            if url.keepsCaches { return url }
            problem = "\(TerminalText.escaped(url.description)) keeps no caches; use \(StoreKind.with(.caches).forms)"
        } catch {
            problem = error.description
        }
        let origin = self.cachesStore == nil ? Self.variable : "the store of the caches"
        throw CommandFailure(ExitStatus.configuration, message: "\(origin): \(problem)")
    }

    /// The URL in which commands look for caches.
    package func cachesURL() throws -> StoreURL { try self.secondURL() ?? self.url() }

    /// Whether there are caches to show.
    package func hasCaches() throws -> Bool { try self.secondURLText() != "none" && self.cachesURL().keepsCaches }

    /// The names of both stores for output, without secrets.
    package func names() throws -> String {
        guard let second = try self.secondURL() else { return try self.name() }
        return "\(try self.name()) with \(TerminalText.escaped(second.description))"
    }

    /// Opens the tier; nothing is sent or created.
    package func sharedTier() throws -> (any CacheTier)? {
        guard try self.hasCaches() else { return nil }
        return try CacheParts.make(self.cachesURL(), timeout: CacheParts.operatorTimeout, mayCreate: false).tier
    }

    /// Opens all caches for an operator.
    ///
    /// - Parameters:
    ///   - bus: The URL of the bus; `nil` for that of the environment or the store.
    ///   - locks: The lock service that shows who loads a key.
    /// - Returns: The operator; `nil` if there are no caches. Nothing is sent yet.
    /// - Throws: ``CommandFailure`` if the store or the bus cannot be used.
    package func cacheOperator(bus: String?, locks: LockService? = nil) throws -> TierOperator? {
        guard try self.hasCaches() else { return nil }
        let url = try self.cachesURL()
        // A directory that also keeps the locks is created with them.
        let parts = try CacheParts.make(
            url,
            timeout: CacheParts.operatorTimeout,
            mayCreate: locks != nil && url.keepsLocks
        )
        return TierOperator(
            tier: parts.tier,
            bus: try BusOptions.open(bus) ?? parts.bus,
            locks: locks,
            formats: .all,
            // Without keys, the operator refuses what needs them.
            encryption: try? KeyOptions.encryption(in: nil)
        )
    }
}
