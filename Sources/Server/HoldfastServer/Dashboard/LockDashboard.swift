// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
public import Holdfast
import HoldfastAccess
public import HoldfastAlerts
public import HoldfastCache
import HoldfastCore
import HoldfastWeb
package import HoldfastViews
import HoldfastSystem
public import Hummingbird
import NIOCore
import Synchronization

/// A page that shows who holds and who waits for locks, live, and the caches of this process.
///
/// ```swift
/// let dashboard = LockDashboard(locks: locks, caches: caches)
/// router.addRoutes(dashboard.routes(), atPath: "/locks")
/// ```
///
/// | route | answer |
/// |---|---|
/// | `GET /locks` | the page; it needs nothing from other servers |
/// | `GET /locks/state` | the state as JSON; `list`, `order`, `filter`, `prefix`, `limit` and `lock` select what it contains |
/// | `GET /locks/events` | the same as server-sent events, at each read of the store |
/// | `GET /locks/health` | the verdict on health, for which it acquires the lock `holdfast/health`, and the jobs |
/// | `GET /locks/trends` | the state of the store and the numbers of holders and waiters in the last hour |
/// | `GET /locks/profile` | a profile of this process, which is recorded for `duration` seconds; with keys only behind ``AccessControl`` |
/// | `GET /locks/explain` | why a read of `key` in `cache` returns a value of this process or not, as text |
///
/// | query item | default | values |
/// |---|---|---|
/// | `list` | `holders` | `holders`, `waiters`, `blockers` (who keeps others waiting and does not wait) |
/// | `order` | depends on the list | `name`, `time`, `waiters` |
/// | `filter` | all | a substring of the name of a lock, a process or a label; `*` and `?` are wildcards |
/// | `prefix` | all | the beginning of the names of the locks in `rows` and `groups` |
/// | `limit` | 100 | the number of rows, at most 500 |
/// | `lock` | none | a lock whose holders, waiters and changes the answer contains |
/// | `duration` | 5 | the seconds of a profile, at most 30 |
///
/// - A `+` in a query is a space; write a plus sign as `%2B`. The page works behind a proxy that adds a path prefix.
/// - The event stream has a comment after 3 s of silence, and ends with the event `denied` when the access ends. The
///   page connects again every 2 s after an error, and after 8 s of silence. A gap in the trends is `null`.
/// - A viewer with limited names gets figures of the visible locks alone, and so sees no deadlock through a hidden
///   lock. It sees no alerts, and the `loads` of all caches together are 0. Changed rules apply within 2 s.
/// - At most 400 viewers are served at the same time, half of them from one client.
///
/// The page shows names of locks, hosts and programs, and no values of caches. Without ``AccessControl``, it answers only
/// the callers of ``ServerAccess/thisMachine``. Behind the login of your application, add `AccessControl(.everybody)`.
/// With the path of a ``LockAPI``, operators can also ask holders to release a lock, take it away from them, and run and
/// pause jobs.
///
/// The store is read at most once in each interval, regardless of the number of viewers, and not at all without viewers.
public final class LockDashboard: Sendable {
    /// What the server around the page offers.
    package struct Server: Sendable {
        let store: String
        let api: String?
        let caches: TierOperator?
        let hasTokens: Bool

        /// Describes a server.
        ///
        /// - Parameters:
        ///   - store: The name of the store, without a password.
        ///   - api: The path of the API below that of the page.
        ///   - caches: The shared caches that the API has.
        ///   - hasTokens: Whether the API has the clients of an access file.
        package init(store: String, api: String?, caches: TierOperator?, hasTokens: Bool) {
            (self.store, self.api, self.caches, self.hasTokens) = (store, api, caches, hasTokens)
        }
    }

    let feed: SurveyFeed
    let health: HealthFeed
    let caches: CacheService?
    let recordings = ConcurrencyLimiter(capacity: 8)
    private let server: Server
    private let alerts: CurrentAlerts?
    private let viewers = ConcurrencyLimiter(capacity: 400)
    /// What the last read showed, by what viewers want to see.
    ///
    /// Most viewers look at the same.
    private let shown = Mutex((number: 0, texts: [Selection: String]()))

    /// What determines the state that a viewer gets.
    private struct Selection: Hashable {
        let query: DashboardQuery
        /// What the viewer may do.
        let rules: [AccessRule]
        let problem: String?
    }

    /// Creates a dashboard.
    ///
    /// - Parameters:
    ///   - locks: The lock service, whose store is shown.
    ///   - caches: The cache service of this process, or `nil` to show only locks.
    ///   - interval: The time between two reads of the store. The default is 1 s.
    ///   - api: The path of a ``LockAPI`` below that of the page, such as `v1`; `nil` for a page that changes nothing.
    ///   - alerts: A sink of an `AlertService`, whose alerts the page shows.
    public convenience init(
        locks: LockService,
        caches: CacheService? = nil,
        interval: Duration = .seconds(1),
        api: String? = nil,
        alerts: CurrentAlerts? = nil
    ) {
        let server = Server(store: locks.capabilities.name, api: api, caches: nil, hasTokens: false)
        self.init(locks: locks, caches: caches, interval: interval, alerts: alerts, server: server)
    }

    /// Creates the dashboard of a server that has more than locks.
    package init(
        locks: LockService,
        caches: CacheService? = nil,
        interval: Duration,
        alerts: CurrentAlerts?,
        server: Server
    ) {
        self.server = server
        self.alerts = alerts
        self.feed = SurveyFeed(locks: locks, interval: interval)
        self.caches = caches
        self.health = HealthFeed(of: self.feed, alerts: alerts, own: caches, shared: server.caches)
    }

    /// Returns the routes of the page and its data.
    ///
    /// - Parameter context: The type of the router's context, which the compiler infers.
    /// - Returns: The routes, for `router.addRoutes(_:atPath:)`.
    public func routes<Context: RequestContext>(for context: Context.Type = Context.self) -> RouteCollection<Context> {
        let routes = RouteCollection(context: context).add(middleware: DefaultAccess<Context>())
        routes.get { _, _ in DashboardPage.response() }
        routes.get("state") { request, _ in
            let query = try DashboardQuery(request)
            return Self.response(json: self.state(in: try await self.feed.latest(), for: query, caller: .current))
        }
        routes.get("health") { request, _ in
            Self.response(json: try await self.health(for: DashboardQuery(request)).text)
        }
        routes.get("trends") { _, _ in
            let trends = self.feed.trends.withLock { $0 }
            let seesAll = Caller.current.client.allows(.seeNames)
            return Self.response(json: trends.json(at: BootTime.now, countsLocks: seesAll).text)
        }
        routes.get("profile") { request, _ in try await self.profile(for: request) }
        routes.get("events") { request, context in
            try self.events(for: DashboardQuery(request), over: (context as? ServerRequestContext)?.connection)
        }
        routes.get("explain") { request, _ in try await self.explanation(for: request) }
        return routes
    }

    static func response(json: String) -> Response {
        Response(
            status: .ok,
            headers: [.contentType: "application/json", .cacheControl: "no-store"],
            body: ResponseBody(byteBuffer: ByteBuffer(string: json))
        )
    }

    /// The verdict on what the caller may see, and the jobs whose names contain the filter.
    private func health(for query: DashboardQuery) async -> JSONValue {
        await self.health.refresh()
        let seen = self.feed.last.visible(to: .current).visible(self.health.observations)
        var members = HealthVerdict(seen).members + ["jobs": .null]
        if case .seen(let all, let coverage)? = seen.jobs {
            let jobs = all.filter { query.filter.isEmpty || $0.name.name.contains(query.filter) }
            let summary = JobView.summary(of: jobs, limit: query.limit) {
                self.server.api != nil && Caller.current.client.allows(.operate, lock: $0)
            }
            members["jobs"] = .object(summary + ["coverage": coverage.json])
        }
        return .object(members)
    }

    /// Explains a key of a cache.
    private func explanation(for request: Request) async throws -> Response {
        guard let caches = self.caches, let cache = request.parameter("cache"),
            let key = request.parameter("key")
        else { throw HTTPError(.badRequest, message: "name a cache and a key: ?cache=NAME&key=KEY") }
        guard Caller.current.client.allows(.seeNames, cache: cache) else {
            throw HTTPError(.forbidden, message: "\(Caller.current.client.name) may not see this cache")
        }
        do {
            return Response(
                status: .ok,
                headers: [
                    .contentType: "text/plain; charset=utf-8", .cacheControl: "no-store",
                    .xContentTypeOptions: "nosniff",
                ],
                body: ResponseBody(
                    byteBuffer: ByteBuffer(string: "\(try await caches.explain(key, in: cache))")
                )
            )
        } catch let error as CacheError { throw HTTPError(.notFound, message: error.message) }
    }

    private func state(in snapshot: SurveyFeed.Snapshot, for query: DashboardQuery, caller: Caller) -> String {
        // Two objects are joined as text, because the second one is large and is made once for many viewers.
        let own = JSONValue.object(self.surroundings(of: snapshot.visible(to: caller), for: caller.client)).text
        return "\(own.dropLast()),\(self.sharedState(in: snapshot, for: query, caller: caller).dropFirst())"
    }

    /// The members about the viewer, the server and the last check of the store.
    private func surroundings(of state: VisibleState, for client: AccessClient) -> JSONObject {
        let check = self.feed.trends.withLock { $0.check }
        var store: JSONObject = ["name": .string(self.server.store), "latency_s": .null, "problem": .null]
        switch check {
        case .success(let latency): store["latency_s"] = .decimal(latency.inSeconds, places: 6)
        case .failure(let error): store["problem"] = .string(state.seesAll ? error.message : "its check has failed")
        case nil: break
        }
        let roles = Set(client.rules.map(\.role.rawValue)).sorted()
        return [
            "viewer": .object([
                "name": .string(client.name), "roles": .array(roles.map(JSONValue.string)),
                "sees_locks": .bool(state.seesSome(\.locks)), "sees_caches": .bool(state.seesSome(\.caches)),
                "sees_all": .bool(state.seesAll), "administers": .bool(client.allows(.administer)),
            ]),
            "server": .object([
                "api": .optional(self.server.api), "caches": .bool(self.server.caches != nil),
                "tokens": .bool(self.server.hasTokens), "alerts": .bool(self.alerts != nil),
                "checks": .bool(check != nil), "jobs": .bool(self.feed.locks.keepsJobs),
            ]),
            "store": .object(store),
            "coverage": state.coverageOfTotals.json,
            "rows_coverage": state.coverage.json,
            "age_s": .decimal(state.age.inSeconds, places: 3),
        ]
    }

    private func sharedState(in snapshot: SurveyFeed.Snapshot, for query: DashboardQuery, caller: Caller) -> String {
        let selection = Selection(query: query, rules: caller.client.rules, problem: snapshot.problem)
        let known = self.shown.withLock { $0.number == snapshot.number ? $0.texts[selection] : nil }
        if let known { return known }
        let text = self.newState(in: snapshot, for: query, caller: caller)
        self.shown.withLock { shown in
            if shown.number != snapshot.number { shown = (snapshot.number, [:]) }
            shown.texts[selection] = text
        }
        return text
    }

    private func newState(in snapshot: SurveyFeed.Snapshot, for query: DashboardQuery, caller: Caller) -> String {
        let state = snapshot.visible(to: caller)
        var view = DashboardView(state: state, query: query, interval: self.feed.interval)
        view.caches = self.caches.flatMap(state.report)
        view.alerts = self.alerts.map(state.firing) ?? []
        if let lock = query.lock, caller.client.allows(.operate, lock: lock) { view.api = self.server.api }
        return view.json.text
    }

    /// Sends the state at each read of the store, until the viewer leaves or its access ends.
    private func events(for query: DashboardQuery, over connection: ClientConnection?) throws -> Response {
        let caller = Caller.current
        let viewer: ConcurrencyLimiter.Slot
        do { viewer = try self.viewers.take(for: caller.client.name) } catch { return error.response }
        let stream = FeedStream(feed: self.feed, caller: caller, connection: connection, isForPage: true)
        let body = ResponseBody { writer in
            defer { viewer.release() }
            try await stream.write(to: &writer) { "data: \(self.state(in: $0, for: query, caller: $1))\n\n" }
        }
        return Response(
            status: .ok,
            headers: .eventStream,
            body: body
        )
    }
}
#endif
