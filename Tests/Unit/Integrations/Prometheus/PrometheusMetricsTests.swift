// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastPrometheus
import Metrics
import Testing

@Suite("Metrics for Prometheus")
struct PrometheusMetricsTests {
    private let metrics = PrometheusMetrics()

    private func counter(_ label: String, _ dimensions: [(String, String)] = []) -> Counter {
        Counter(label: label, dimensions: dimensions, factory: self.metrics)
    }

    @Test("all kinds are written with description, type and values, in a fixed order")
    func text() {
        self.counter("jobs_total", [("queue", "b")]).increment(by: 2)
        self.counter("jobs_total", [("queue", "a")]).increment()
        Gauge(label: "depth", factory: self.metrics).record(1.5)
        let timer = Timer(label: "request", factory: self.metrics)
        timer.recordMilliseconds(3)
        timer.recordSeconds(100)
        let buckets = ["0.0025": 0, "0.005": 1, "30.0": 1, "+Inf": 2]
        let text = self.metrics.text()
        #expect(
            text.hasPrefix(
                """
                # HELP depth depth of this program.
                # TYPE depth gauge
                depth 1.5
                # HELP jobs_total jobs_total of this program.
                # TYPE jobs_total counter
                jobs_total{queue="a"} 1
                jobs_total{queue="b"} 2
                # HELP request_seconds request_seconds of this program.
                # TYPE request_seconds histogram

                """
            )
        )
        for (limit, count) in buckets { #expect(text.contains("request_seconds_bucket{le=\"\(limit)\"} \(count)\n")) }
        #expect(text.hasSuffix("request_seconds_sum 100.003\nrequest_seconds_count 2\n"))
    }

    @Test("OpenMetrics names counters without the end of their samples, and marks the end of the text")
    func openMetrics() {
        self.counter("jobs").increment()
        #expect(
            self.metrics.text(as: .openMetrics)
                == "# HELP jobs jobs_total of this program.\n# TYPE jobs counter\njobs_total 1\n# EOF\n"
        )
    }

    @Test("a series appears with its first value, which can be 0")
    func unused() {
        _ = Timer(label: "never", factory: self.metrics)
        _ = self.counter("never")
        #expect(self.metrics.text().isEmpty)
        self.counter("failures").increment(by: 0)
        #expect(self.metrics.text().hasSuffix("\nfailures_total 0\n"))
    }

    @Test("a meter that is created again continues its series, in whatever order its dimensions are")
    func sameSeries() {
        self.counter("a.b", [("x", "1"), ("y", "2")]).increment()
        self.counter("a.b", [("x", "1"), ("y", "2")]).increment()
        self.counter("a_b_total", [("y", "2"), ("x", "1")]).increment()
        #expect(self.metrics.text().hasSuffix("\na_b_total{x=\"1\",y=\"2\"} 3\n"))
    }

    @Test(
        "names and values that the format does not allow are changed or escaped",
        arguments: [
            ("http.requests", "route", "/a\"b\\c\nd", "http_requests_total{route=\"/a\\\"b\\\\c\\nd\"} 1"),
            ("4xx", "le", "1", "_4xx_total{exported_le=\"1\"} 1"),
            ("größe", "a-b", "ü", "gr__e_total{a_b=\"ü\"} 1"),
            ("", "", "", "__total{_=\"\"} 1"),
        ]
    )
    func names(label: String, name: String, value: String, line: String) {
        self.counter(label, [(name, value)]).increment()
        #expect(self.metrics.text().hasSuffix("\n\(line)\n"))
    }

    @Test("a name that is used for two kinds becomes two names")
    func twoKinds() {
        Gauge(label: "size", factory: self.metrics).record(1)
        Recorder(label: "size", aggregate: true, factory: self.metrics).record(5)
        let text = self.metrics.text()
        #expect(text.contains("# TYPE size gauge\nsize 1\n"))
        #expect(text.contains("# TYPE size_histogram histogram\n"))
    }

    @Test("the number of series is limited, and the rejected ones are counted")
    func limit() {
        var configuration = PrometheusConfiguration()
        configuration.maximumSeries = 2
        let metrics = PrometheusMetrics(configuration: configuration)
        for user in [0, 1, 2, 3, 4, 4, 3] {
            Counter(label: "visits", dimensions: [("user", "\(user)")], factory: metrics).increment()
        }
        let text = metrics.text()
        #expect(text.split(separator: "\n").count { $0.hasPrefix("visits_total{") } == 2)
        #expect(text.hasSuffix("\nholdfast_metrics_rejected_series 3\n"))
    }

    @Test("a destroyed meter is not exported")
    func destroyed() {
        let counter = self.counter("jobs")
        counter.increment()
        counter.destroy()
        #expect(self.metrics.text().isEmpty)
        self.counter("jobs").increment()
        #expect(self.metrics.text().hasSuffix("\njobs_total 1\n"))
    }

    @Test("all metrics of locks and caches have a description")
    func descriptions() async throws {
        let locks = MetricsObserver(store: "memory", factory: self.metrics)
        try await withLockService(store: MemoryStore(), observer: locks) { locks in
            try await locks.withLock("a") { _ in }
        }
        let caches = CacheMetricsObserver(factory: self.metrics)
        let service = try CacheService(observer: caches)
        let cache = try service.cache("test", of: String.self, keyedBy: String.self)
        // The service reports at its end.
        try await withCacheService(service) { _ in _ = try await cache.value(for: "k") { "v" } }
        let text = self.metrics.text()
        let acquired = #"holdfast_lock_acquisitions_total{mode="exclusive",outcome="free",store="memory"} 1"#
        #expect(text.contains("\n\(acquired)\n"))
        #expect(text.contains("\nholdfast_cache_entries{cache=\"test\"} 1\n"))
        #expect(!text.contains("of this program."))
    }
}

@Suite("Formats of metrics")
struct ExpositionFormatTests {
    @Test(
        "the format with the highest weight is chosen, and text if there is none",
        arguments: [
            (nil, .text), ("", .text), ("application/json", .text), ("*/*", .text),
            ("application/openmetrics-text; version=1.0.0", .openMetrics),
            ("application/openmetrics-text;version=0.0.1", .text),
            ("text/plain;q=0.5, Application/OpenMetrics-Text; version=1.0.0; q=0.6", .openMetrics),
            ("text/plain;version=0.0.4,application/openmetrics-text;version=1.0.0;q=0.9", .text),
            (
                "application/openmetrics-text;version=1.0.0,application/openmetrics-text;version=0.0.1;q=0.75,"
                    + "text/plain;version=0.0.4;q=0.5,*/*;q=0.1", .openMetrics
            ),
        ] as [(String?, ExpositionFormat)]
    )
    func negotiation(accept: String?, format: ExpositionFormat) {
        #expect(ExpositionFormat(accept: accept) == format)
    }
}
