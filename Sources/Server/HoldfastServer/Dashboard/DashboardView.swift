// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Holdfast
import HoldfastAlerts
import HoldfastCache
import HoldfastCore
import HoldfastSystem
import HoldfastViews

/// The JSON of the dashboard, which its page draws.
struct DashboardView {
    let state: VisibleState
    let query: DashboardQuery
    /// The time between two reads of the store.
    let interval: Duration
    var caches: CacheReport?
    /// The path of the API, if the viewer may revoke the selected lock.
    var api: String?
    /// The alerts that fire now.
    var alerts: [Alert] = []

    /// The largest number of holders in the time line of a lock.
    private static let maximumSpans = 50

    /// The answer to a query.
    var json: JSONValue {
        let overview = self.state.overview
        let rows = self.query.list.rows(of: overview, by: self.query.order, matching: self.query.filter)
            .filter { $0.status.resource.name.utf8.starts(with: self.query.prefix.utf8) }
        var members: JSONObject = [
            "read_at": .string(self.state.clock),
            "interval_s": StatusView.seconds(self.interval),
            "period_s": StatusView.seconds(self.state.period),
            "complete": .bool(self.state.isComplete),
            "problem": .optional(self.state.problem),
            "locks": .integer(Int64(overview.resources.count + self.state.omitted.locks)),
            "holders": .integer(Int64(overview.holders + self.state.omitted.holders)),
            "waiters": .integer(Int64(overview.waiters + self.state.omitted.waiters)),
            "oldest_wait_s": StatusView.seconds(overview.oldestWait),
            "acquired_per_s": self.state.rate.map { .decimal($0, places: 1) } ?? .null,
            "deadlocks": .array(overview.deadlocks.map { .string($0.description) }),
            "alerts": .array(self.alerts.map { .string($0.text) }),
            "alert_details": .array(self.alerts.map(Self.json)),
            "list": .string(self.query.list.rawValue),
            "order": .string(self.query.order.rawValue),
            "matching": .integer(Int64(rows.count)),
            "rows": .array(rows.prefix(self.query.limit).map(\.json)),
        ]
        members += LockGroups(overview.resources, below: self.query.prefix).json
        if !overview.deadlocks.isEmpty {
            let resources = Set(overview.deadlocks.flatMap { $0.cycle.map(\.from.resource) })
            members["graph"] = WaitGraphView(resources.compactMap { overview.statuses[$0] }).drawing
        }
        if let resource = self.query.lock { members["lock"] = self.lock(resource) }
        if let caches { members["caches"] = Self.json(caches) }
        return .object(members)
    }

    private func lock(_ resource: Resource) -> JSONValue {
        let chain = self.state.chain(from: resource)
        let boot = Double(WallClock.microseconds) / 1e6 - Double(BootTime.now) / 1e9
        let own = LockOverview(chain.filter { $0.resource == resource })
        func rows(_ list: LockList) -> JSONValue {
            .array(list.rows(of: own, by: .name, matching: "").prefix(self.query.limit).map(\.json))
        }
        return .object([
            "resource": .string(resource.name),
            "api": .optional(self.api),
            "holders": rows(.holders),
            "waiters": rows(.waiters),
            "why": .array(self.state.why(resource).map(JSONValue.string)),
            "graph": WaitGraphView(chain).drawing,
            "spans": .array(
                self.state.spans(of: resource).suffix(Self.maximumSpans).map { span in
                    .object([
                        "who": .string(span.owner), "mode": .string(span.mode.description),
                        "start_s": .decimal(span.start, places: 2),
                        "end_s": span.end.map { .decimal($0, places: 2) } ?? .null, "lost": .bool(span.isLost),
                    ])
                }
            ),
            "changes": .array(
                self.state.changes(of: resource).reversed().prefix(self.query.limit).map { entry in
                    .object([
                        "at": .string(entry.clock), "event": .string(entry.change.kind.rawValue),
                        "time": .decimal(boot + Double(entry.time) / 1e9, places: 3),
                        "who": .optional(entry.change.owner?.description),
                    ])
                }
            ),
        ])
    }

    private static func json(_ alert: Alert) -> JSONValue {
        .object([
            "name": .string(alert.name), "severity": .string(alert.severity.rawValue),
            "summary": .string(alert.summary), "measured": .string(alert.measured), "advice": .string(alert.advice),
            "next_step": .string(alert.nextStep), "since": .decimal(alert.startsAt.timeIntervalSince1970, places: 0),
        ])
    }

    private static func json(_ report: CacheReport) -> JSONValue {
        .object([
            "loads": .integer(Int64(report.loads)),
            "listening": report.isListening.map(JSONValue.bool) ?? .null,
            "tier": .optional(report.tier?.rawValue),
            "locks": .optional(report.locks?.rawValue),
            "caches": .array(
                report.caches.sorted { $0.key < $1.key }.map { name, statistics in
                    .object([
                        "name": .string(name),
                        "coverage": Coverage(.complete).json,
                        "hit_ratio": .decimal(statistics.hitRatio, places: 4),
                        "reads": .integer(Int64(clamping: statistics.reads)),
                        "loads": .integer(Int64(clamping: statistics.loads)),
                        "load_failures": .integer(Int64(clamping: statistics.loadFailures)),
                        "saved_ms": .integer(statistics.balance.saved.millisecondsRoundedUp),
                        "cost_ms": .integer(statistics.balance.cost.millisecondsRoundedUp),
                        "advice": .optional(statistics.balance.advice),
                        "stale": .integer(Int64(clamping: statistics.staleServes)),
                        "evictions": .integer(Int64(clamping: statistics.evictions)),
                        "entries": .integer(Int64(statistics.count)),
                        "bytes": .integer(Int64(statistics.bytes)),
                        "weight": .integer(Int64(statistics.weight)),
                        "capacity": .integer(Int64(statistics.capacity)),
                        "tier_failures": .integer(Int64(clamping: statistics.tierFailures)),
                        "dead_letters": .integer(Int64(statistics.deadLetters)),
                    ])
                }
            ),
        ])
    }
}

extension CacheStatistics {
    /// All reads.
    fileprivate var reads: UInt64 { self.hits &+ self.negativeHits &+ self.staleServes &+ self.misses }
}
#endif
