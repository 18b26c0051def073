// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastSystem

/// A dashboard for Grafana with the metrics of locks and caches.
package enum GrafanaDashboard {
    /// A line of a diagram.
    struct Line {
        let query: String
        let legend: String
    }

    struct Panel {
        let title: String
        let description: String
        /// The name of the unit in Grafana, such as `s` or `percentunit`.
        let unit: String
        let lines: [Line]
    }

    /// The selector of every query, for the variables of the dashboard.
    private static let selector = #"job=~"$job",instance=~"$instance""#
    /// The range of every rate, which Grafana fits to the scrape interval.
    private static let range = "[$__rate_interval]"

    /// Returns the rate of a counter, by a dimension.
    private static func rate(_ metric: String, by dimension: String, as legend: String? = nil) -> Line {
        Line(
            query: "sum by (\(dimension)) (rate(\(metric){\(Self.selector)}\(Self.range)))",
            legend: legend ?? "{{\(dimension)}}"
        )
    }

    /// Returns the median and the 99th percentile of a timer.
    private static func times(_ metric: String, by dimension: String? = nil, where condition: String = "") -> [Line] {
        let labels = condition.isEmpty ? Self.selector : "\(Self.selector),\(condition)"
        let group = dimension.map { "le, \($0)" } ?? "le"
        return [("0.5", "median"), ("0.99", "99th percentile")].map { quantile, name in
            Line(
                query: "histogram_quantile(\(quantile), "
                    + "sum by (\(group)) (rate(\(metric)_bucket{\(labels)}\(Self.range))))",
                legend: dimension.map { "{{\($0)}}, \(name)" } ?? name
            )
        }
    }

    /// Returns the present value of a gauge, by a dimension.
    private static func gauge(_ metric: String, by dimension: String, as legend: String? = nil) -> Line {
        Line(query: "sum by (\(dimension)) (\(metric){\(Self.selector)})", legend: legend ?? "{{\(dimension)}}")
    }

    /// Returns a gauge of a whole store, which several servers may report, for each of them.
    private static func ofStore(_ metric: String, as legend: String) -> Line {
        Line(query: "\(metric){\(Self.selector)}", legend: "\(legend), {{instance}}")
    }

    private static var hitRate: Line {
        let reads = "rate(\(CacheNames.requestsTotal){\(Self.selector)}\(Self.range))"
        let hits = reads.replacing("{", with: #"{result=~"hit|negative|stale","#)
        return Line(query: "sum by (cache) (\(hits)) / sum by (cache) (\(reads))", legend: "{{cache}}")
    }

    static let store = [
        Panel(
            title: "Health",
            description: "1 for the verdict of holdfast serve.",
            unit: "short",
            lines: [Self.ofStore(LockNames.health, as: "{{status}}")]
        ),
        Panel(
            title: "Problems",
            description: "The problems behind that verdict, by kind. The admin page names them.",
            unit: "short",
            lines: [Self.ofStore(LockNames.healthProblems, as: "{{kind}}")]
        ),
        Panel(
            title: "Store is up",
            description: "1 while the store grants locks to holdfast serve, otherwise 0.",
            unit: "short",
            lines: [Self.ofStore(LockNames.storeUp, as: "{{store}}")]
        ),
        Panel(
            title: "Holders and waiters",
            description: "Of all locks of the store. The lines have gaps while the store cannot be read.",
            unit: "short",
            lines: [Self.ofStore(LockNames.holders, as: "holders"), Self.ofStore(LockNames.waiters, as: "waiters")]
        ),
        Panel(
            title: "Longest wait",
            description: "The oldest waiting request, and the oldest hold of a lock for which others wait.",
            unit: "s",
            lines: [
                Self.ofStore(LockNames.oldestWaitSeconds, as: "wait"),
                Self.ofStore(LockNames.oldestBlockerSeconds, as: "hold"),
            ]
        ),
        Panel(
            title: "Age of the figures",
            description: "The time since the locks of the store were last read.",
            unit: "s",
            lines: [Self.ofStore(LockNames.surveyAgeSeconds, as: "{{store}}")]
        ),
    ]

    static let locks = [
        Panel(
            title: "Lock requests",
            description:
                "Requests per second by outcome. free: the lock was free. waited: it was granted after a wait.",
            unit: "ops",
            lines: [Self.rate(LockNames.acquisitionsTotal, by: LockNames.outcome)]
        ),
        Panel(
            title: "Time to get a lock",
            description: "From the request to the grant.",
            unit: "s",
            lines: Self.times(LockNames.waitSeconds, where: #"outcome=~"free|waited""#)
        ),
        Panel(
            title: "Time for which locks are held",
            description: "From the grant to the release.",
            unit: "s",
            lines: Self.times(LockNames.heldSeconds)
        ),
        Panel(
            title: "Lost locks",
            description: "Locks that were lost while in use, by reason, and work that continued after its lease.",
            unit: "ops",
            lines: [
                Self.rate(LockNames.lossesTotal, by: LockNames.reason),
                Self.rate(LockNames.outlivedTotal, by: LockNames.store, as: "outlived, {{store}}"),
            ]
        ),
        Panel(
            title: "Renewals",
            description: "Renewed leases per second by outcome. unknown: the store did not answer.",
            unit: "ops",
            lines: [Self.rate(LockNames.renewalsTotal, by: LockNames.outcome)]
        ),
        Panel(
            title: "Deadlocks and clean-ups",
            description: "Deadlocks, leases that were never released, and releases that failed and are repeated.",
            unit: "ops",
            lines: [
                Self.rate(LockNames.deadlocksTotal, by: LockNames.store, as: "deadlocks, {{store}}"),
                Self.rate(LockNames.abandonedTotal, by: LockNames.store, as: "abandoned leases, {{store}}"),
                Self.rate(LockNames.cleanUpFailuresTotal, by: LockNames.store, as: "failed clean-ups, {{store}}"),
            ]
        ),
    ]

    static let jobs = [
        Panel(
            title: "Runs of jobs",
            description: "What became of the times of each schedule, per second.",
            unit: "ops",
            lines: [Self.rate(LockNames.jobRunsTotal, by: "schedule, outcome", as: "{{schedule}}, {{outcome}}")]
        ),
        Panel(
            title: "Time since the last success",
            description: "For each job that has succeeded.",
            unit: "s",
            lines: [
                Line(
                    query: "time() - max by (schedule) (\(LockNames.jobLastSuccess){\(Self.selector)} > 0)",
                    legend: "{{schedule}}"
                )
            ]
        ),
        Panel(
            title: "Lateness of jobs",
            description: "For how long a job has been due without a success, as holdfast serve sees it.",
            unit: "s",
            lines: [Self.ofStore(LockNames.jobLateSeconds, as: "{{schedule}}")]
        ),
    ]

    static let caches = [
        Panel(
            title: "Hit rate",
            description: "Reads that found a value in memory, as a share of all reads.",
            unit: "percentunit",
            lines: [Self.hitRate]
        ),
        Panel(
            title: "Reads",
            description: "Reads per second by result.",
            unit: "ops",
            lines: [Self.rate(CacheNames.requestsTotal, by: CacheNames.result)]
        ),
        Panel(
            title: "Loads",
            description: "Loads per second by outcome.",
            unit: "ops",
            lines: [Self.rate(CacheNames.loadsTotal, by: CacheNames.outcome)]
        ),
        Panel(
            title: "Time of loads",
            description: "From the miss to the value, with waits for the lock and the shared tier.",
            unit: "s",
            lines: Self.times(CacheNames.loadSeconds, by: CacheNames.cache)
        ),
        Panel(
            title: "Stale values",
            description: "Values that were served after their end, by reason.",
            unit: "ops",
            lines: [Self.rate(CacheNames.staleServesTotal, by: CacheNames.reason)]
        ),
        Panel(
            title: "Shared tier",
            description: "Reads of the shared tier per second by result.",
            unit: "ops",
            lines: [Self.rate(CacheNames.tierRequestsTotal, by: CacheNames.result)]
        ),
        Panel(
            title: "Entries in memory",
            description: "The number of entries.",
            unit: "short",
            lines: [Self.gauge(CacheNames.entries, by: CacheNames.cache)]
        ),
        Panel(
            title: "Memory of the caches",
            description: "The estimated bytes of the entries in all processes, and the capacities that are in bytes.",
            unit: "bytes",
            lines: [
                Self.gauge(CacheNames.bytes, by: CacheNames.cache),
                Self.gauge(CacheNames.capacityBytes, by: CacheNames.cache, as: "{{cache}}, capacity"),
            ]
        ),
        Panel(
            title: "Memory of the shared tier",
            description: "What the tier uses and what it may use, as holdfast serve sees it.",
            unit: "bytes",
            lines: [
                Self.ofStore(CacheNames.tierBytes, as: "{{tier}}"),
                Self.ofStore(CacheNames.tierCapacityBytes, as: "{{tier}}, capacity"),
            ]
        ),
        Panel(
            title: "Removed entries",
            description: "Entries that left the memory per second, by cause.",
            unit: "ops",
            lines: [Self.rate(CacheNames.removalsTotal, by: CacheNames.cause)]
        ),
        Panel(
            title: "Writes that wait",
            description: "Keys with changes that are not written to the source yet, and changes that were given up.",
            unit: "short",
            lines: [
                Self.gauge(CacheNames.pendingWrites, by: CacheNames.cache, as: "{{cache}}, pending"),
                Self.gauge(CacheNames.deadLetters, by: CacheNames.cache, as: "{{cache}}, dead letters"),
            ]
        ),
    ]

    // MARK: - JSON

    private static let width = 8
    private static let height = 8
    private static let panelsPerRow = 3
    private static let source: JSONValue = .object(["type": .string("prometheus"), "uid": .string("${datasource}")])

    /// The dashboard as JSON, with a line for each panel.
    package static var file: String {
        var panels: [JSONValue] = []
        var top = 0
        for (title, group) in [
            ("Store", Self.store), ("Locks", Self.locks), ("Jobs", Self.jobs), ("Caches", Self.caches),
        ] {
            let row: JSONObject = [
                "id": .integer(Int64(panels.count + 1)), "type": .string("row"), "title": .string(title),
                "collapsed": .bool(false), "panels": .array([]),
                "gridPos": Self.gridPosition(x: 0, y: top, width: Self.width * Self.panelsPerRow, height: 1),
            ]
            panels.append(.object(row))
            for (index, panel) in group.enumerated() {
                let (line, column) = index.quotientAndRemainder(dividingBy: Self.panelsPerRow)
                let y = top + 1 + line * Self.height
                let gridPosition = Self.gridPosition(
                    x: column * Self.width,
                    y: y,
                    width: Self.width,
                    height: Self.height
                )
                panels.append(.object(Self.json(panel, id: panels.count + 1, at: gridPosition)))
            }
            top += 1 + (group.count + Self.panelsPerRow - 1) / Self.panelsPerRow * Self.height
        }
        let head: JSONObject = [
            "title": .string("Holdfast"), "uid": .string("holdfast"), "tags": .array([.string("holdfast")]),
            "schemaVersion": .integer(39), "editable": .bool(false), "timezone": .string("utc"),
            "refresh": .string("30s"), "graphTooltip": .integer(1),
            "time": .object(["from": .string("now-1h"), "to": .string("now")]),
            "templating": .object(["list": .array(Self.variables)]),
        ]
        let start = JSONValue.object(head).text.dropLast()
        return "\(start),\n\"panels\":[\n\(panels.map(\.text).joined(separator: ",\n"))\n]}\n"
    }

    private static func json(_ panel: Panel, id: Int, at gridPosition: JSONValue) -> JSONObject {
        let targets = zip("ABCDEFGH", panel.lines).map { letter, line in
            JSONValue.object([
                "refId": .string(String(letter)), "datasource": Self.source, "expr": .string(line.query),
                "legendFormat": .string(line.legend),
            ])
        }
        return [
            "id": .integer(Int64(id)), "type": .string("timeseries"), "title": .string(panel.title),
            "description": .string(panel.description), "datasource": Self.source, "gridPos": gridPosition,
            "fieldConfig": .object([
                "defaults": .object(["unit": .string(panel.unit), "min": .integer(0)]), "overrides": .array([]),
            ]),
            "options": .object(["tooltip": .object(["mode": .string("multi"), "sort": .string("desc")])]),
            "targets": .array(targets),
        ]
    }

    private static func gridPosition(x: Int, y: Int, width: Int, height: Int) -> JSONValue {
        .object([
            "x": .integer(Int64(x)), "y": .integer(Int64(y)), "w": .integer(Int64(width)), "h": .integer(Int64(height)),
        ])
    }

    /// The selections at the top of the page.
    private static var variables: [JSONValue] {
        let source: JSONObject = [
            "name": .string("datasource"), "label": .string("Data source"), "type": .string("datasource"),
            "query": .string("prometheus"),
        ]
        let queries = [
            ("job", "Job", "label_values(\(LockNames.buildInfo), job)"),
            ("instance", "Instance", "label_values(\(LockNames.buildInfo){job=~\"$job\"}, instance)"),
        ]
        return [.object(source)]
            + queries.map { name, label, query in
                .object([
                    "name": .string(name), "label": .string(label), "type": .string("query"), "datasource": Self.source,
                    "query": .string(query), "refresh": .integer(2), "multi": .bool(true), "includeAll": .bool(true),
                    "allValue": .string(".+"), "sort": .integer(1),
                ])
            }
    }
}
