// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
import HoldfastSystem
import HoldfastCache
package import Logging
import Synchronization

/// Sessions that are dictionaries, of which a request writes only the keys that it has changed.
package final class SessionStore: Sendable {
    /// A session as a request has read it.
    package struct Session: Sendable {
        package let id: String
        package let data: [String: String]
        fileprivate let needsRenewal: Bool

        fileprivate func keys(changedIn data: [String: String]) -> Set<String> {
            Set(data.keys).union(self.data.keys).filter { data[$0] != self.data[$0] }
        }
    }

    private let values: ValueStore
    private let lifetime: Duration
    /// The sessions that a request of this process is renewing.
    private let renewals = Mutex<Set<String>>([])

    /// The remaining time of a session from which a request renews it.
    private var renewalThreshold: Duration { self.lifetime - min(self.lifetime / 10, .seconds(60)) }

    /// Creates a store whose sessions end when they have not been used for a time.
    package init(_ values: ValueStore, lifetime: Duration) {
        self.values = values
        self.lifetime = min(lifetime, ValueStore.longestLife)
    }

    /// Returns a session, or `nil` if it has ended.
    package func read(_ id: String) async throws -> Session? {
        guard let (data, ttl) = try await self.values.getWithTTL(key: id, as: [String: String].self) else { return nil }
        return Session(id: id, data: data, needsRenewal: (ttl ?? .zero) <= self.renewalThreshold)
    }

    /// Writes the differences from what a request has read over the stored session, unless that has ended.
    ///
    /// - Returns: What a further change of the request is compared with.
    package func save(_ data: [String: String], over original: Session, logger: Logger) async throws -> Session {
        let changedKeys = original.keys(changedIn: data)
        if !changedKeys.isEmpty {
            try await ValueStore.afterEffect {
                try await self.values.update(key: original.id, expires: self.lifetime) {
                    (stored: inout [String: String]) in
                    for key in changedKeys { stored[key] = data[key] }
                }
            }
        } else if original.needsRenewal {
            await self.renew(original.id, logger: logger)
        }
        return Session(id: original.id, data: data, needsRenewal: false)
    }

    /// Moves a session to a new ID with the changes of a request, and ends the former one.
    ///
    /// What other requests have changed meanwhile moves too. After a logout, only the request's own changes remain.
    package func move(_ original: Session, to id: String, with data: [String: String]) async throws {
        var merged = try await self.read(original.id)?.data ?? [:]
        for key in original.keys(changedIn: data) { merged[key] = data[key] }
        try await self.replace(id, by: merged)
        try await self.remove(original.id)
    }

    /// Stores a session that the request has not read, unless it was removed.
    package func replace(_ id: String, by data: [String: String]) async throws {
        do {
            try await self.values.set(key: id, value: data, expires: self.lifetime)
        } catch let error as CacheError where error.underlying is EndedSession {
            // A logout has overtaken the request. The next one finds no session, and gets a new ID.
        }
    }

    /// Ends a session for all processes.
    package func remove(_ id: String) async throws { try await self.values.remove(key: id) }

    /// Prolongs a session; a failure is only logged, because the request has changed nothing and the next one tries again.
    private func renew(_ id: String, logger: Logger) async {
        guard self.renewals.withLock({ $0.insert(id).inserted }) else { return }
        defer { self.renewals.withLock { _ = $0.remove(id) } }
        do {
            try await self.values.prolong(key: id, to: self.lifetime, ifLeftIsAtMost: self.renewalThreshold)
        } catch {
            logger.warning("a session was not renewed", metadata: ["error": "\(ErrorText.forLog(error))"])
        }
    }
}
#endif
