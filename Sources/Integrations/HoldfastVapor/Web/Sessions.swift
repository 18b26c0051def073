// SPDX-License-Identifier: Apache-2.0

#if Vapor
import HoldfastCore
import HoldfastWeb
public import Vapor

extension Application.Sessions.Provider {
    /// Keeps sessions in the store of `app.holdfast`, until they have not been used for a week, as Vapor's cookie does.
    public static var holdfast: Self { .holdfast(lifetime: .seconds(7 * 24 * 60 * 60)) }

    /// Keeps sessions in the store of `app.holdfast`, as durably as that can.
    ///
    /// Each request reads the store, so a logout counts for all replicas at once, and a request in flight does not undo it.
    /// A request writes only the keys of its session that it has changed. One that changes none prolongs the session, at
    /// most once a minute. One that gets a new ID, by `session.id = nil`, ends its former session. While the store is
    /// down, requests with a session get 503.
    ///
    /// - Parameter lifetime: How long a session lasts without a request.
    /// - Returns: The provider, for `app.sessions.use`.
    public static func holdfast(lifetime: Duration) -> Self {
        Self { app in
            app.sessions.use { app in
                HoldfastSessions(
                    store: Result {
                        SessionStore(try app.holdfast.valueStore(HoldfastSessions.name), lifetime: lifetime)
                    }
                )
            }
        }
    }
}

extension Application {
    /// Ends all sessions of `app.sessions.use(.holdfast)` in all replicas, for example after a leak.
    ///
    /// - Throws: `CacheError` if the store fails. It is then unknown whether the sessions have ended.
    public func removeAllHoldfastSessions() async throws {
        try await self.holdfast.valueStore(HoldfastSessions.name).removeAll()
    }
}

private struct HoldfastSessions: AsyncSessionDriver {
    /// The session of a request as it was read.
    private struct Original: StorageKey { typealias Value = SessionStore.Session }
    /// The caller's own session; a handler can read those of others too.
    private struct OfCookie: StorageKey { typealias Value = SessionStore.Session }

    static let name = "sessions"
    private static let idBytes = 32

    /// A provider cannot throw, so a service without a tier fails the requests.
    let store: Result<SessionStore, any Error>

    @concurrent
    func createSession(_ data: SessionData, for request: Request) async throws -> SessionID {
        let id = Hex.text(of: (0..<Self.idBytes).map { _ in UInt8.random(in: .min ... .max) })
        // A login takes a new ID, and the former one must not stay valid beside it.
        if let former = request.storage[OfCookie.self], request.hasSession, request.session.id == nil {
            try await self.store.get().move(former, to: id, with: data.snapshot)
            request.storage[OfCookie.self] = nil
        } else {
            try await self.store.get().replace(id, by: data.snapshot)
        }
        return SessionID(string: id)
    }

    @concurrent
    func readSession(_ id: SessionID, for request: Request) async throws -> SessionData? {
        guard Self.isOurs(id), let session = try await self.store.get().read(id.string) else { return nil }
        request.storage[Original.self] = session
        if request.storage[OfCookie.self] == nil, request.cookies.all.values.contains(where: { $0.string == id.string })
        {
            request.storage[OfCookie.self] = session
        }
        return SessionData(initialData: session.data)
    }

    @concurrent
    func updateSession(_ id: SessionID, to data: SessionData, for request: Request) async throws -> SessionID {
        let store = try self.store.get()
        if let original = request.storage[Original.self], original.id == id.string {
            request.storage[Original.self] = try await store.save(data.snapshot, over: original, logger: request.logger)
        } else {
            try await store.replace(id.string, by: data.snapshot)
        }
        return id
    }

    @concurrent
    func deleteSession(_ id: SessionID, for request: Request) async throws {
        if Self.isOurs(id) { try await self.store.get().remove(id.string) }
    }

    /// A cookie of another driver, or any other text, is no session.
    private static func isOurs(_ id: SessionID) -> Bool {
        id.string.utf8.count == 2 * Self.idBytes && id.string.allSatisfy(\.isHexDigit)
    }
}
#endif
