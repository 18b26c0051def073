// SPDX-License-Identifier: Apache-2.0

#if Vapor
import HoldfastCache
import HoldfastCore
import HoldfastWeb
public import Vapor

extension Application.Sessions.Provider {
    /// Keeps sessions in the store of `app.holdfast`, until they have not been used for a week, as Vapor's cookie does.
    public static var holdfast: Self { .holdfast(lifetime: .seconds(7 * 24 * 60 * 60)) }

    /// Keeps sessions in the store of `app.holdfast`, as durably as that can.
    ///
    /// Each request reads the store, so a logout counts for all replicas at once, and a request in flight does not undo it.
    /// A request that does not change its session writes it only once a minute. While the store is down, requests with a
    /// session get 503.
    ///
    /// - Parameter lifetime: How long a session lasts without a request.
    /// - Returns: The provider, for `app.sessions.use`.
    public static func holdfast(lifetime: Duration) -> Self {
        Self { app in
            app.sessions.use { app in
                HoldfastSessions(store: Result { try app.holdfast.valueStore("sessions") }, lifetime: lifetime)
            }
        }
    }
}

private struct HoldfastSessions: AsyncSessionDriver {
    /// The session of a request as it was read, unless it is due for a renewal.
    private struct Unchanged: StorageKey { typealias Value = SessionData }

    private static let idBytes = 32

    /// A provider cannot throw, so a service without a tier fails the requests.
    let store: Result<ValueStore, any Error>
    let lifetime: Duration

    @concurrent
    func createSession(_ data: SessionData, for request: Request) async throws -> SessionID {
        let id = Hex.text(of: (0..<Self.idBytes).map { _ in UInt8.random(in: .min ... .max) })
        try await ValueStore.afterEffect {
            _ = try await self.store.get().create(key: id, value: data, expires: self.lifetime)
        }
        return SessionID(string: id)
    }

    @concurrent
    func readSession(_ id: SessionID, for request: Request) async throws -> SessionData? {
        guard Self.isOurs(id),
            let (data, ttl) = try await self.store.get().getWithTTL(key: id.string, as: SessionData.self)
        else { return nil }
        let age = self.lifetime - (ttl ?? .zero)
        if age < min(self.lifetime / 10, .seconds(60)) { request.storage[Unchanged.self] = data }
        return data
    }

    @concurrent
    func updateSession(_ id: SessionID, to data: SessionData, for request: Request) async throws -> SessionID {
        guard request.storage[Unchanged.self] != data else { return id }
        do {
            try await self.store.get().set(key: id.string, value: data, expires: self.lifetime)
        } catch let error as CacheError where error.underlying is EndedSession {
            // A logout has overtaken the request. The next one finds no session, and gets a new ID.
        }
        return id
    }

    @concurrent
    func deleteSession(_ id: SessionID, for request: Request) async throws {
        if Self.isOurs(id) { try await self.store.get().remove(key: id.string) }
    }

    /// A cookie of another driver, or any other text, is no session.
    private static func isOurs(_ id: SessionID) -> Bool {
        id.string.utf8.count == 2 * Self.idBytes && id.string.allSatisfy(\.isHexDigit)
    }
}
#endif
