// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Foundation
import Holdfast
import HoldfastCache
import HoldfastHummingbird
import HoldfastPrometheus
import HoldfastTestSupport
import HoldfastTesting
import Hummingbird
import HummingbirdTesting
import Metrics
import Testing

/// The metrics of a service, read by the programs of Prometheus.
@Suite("Metrics for Prometheus")
struct PrometheusTests {
    private let metrics = PrometheusMetrics()

    /// Records metrics of locks, of a cache and of the program.
    private func record() async throws {
        let observer = MetricsObserver(store: "memory", factory: self.metrics)
        try await withLockService(store: MemoryStore(), observer: observer) { locks in
            try await locks.withLock("a") { _ in }
        }
        let service = try CacheService(observer: CacheMetricsObserver(factory: self.metrics))
        let cache = try service.cache("pages", of: String.self, keyedBy: String.self)
        // The service reports at its end.
        try await withCacheService(service) { _ in _ = try await cache.value(for: "k") { "v" } }
        let dimensions = [("path", "/a\\b\"c\nd")]
        Counter(label: "http.requests", dimensions: dimensions, factory: self.metrics).increment()
    }

    private var router: Router<BasicRequestContext> {
        let (metrics, router) = (self.metrics, Router())
        router.get("metrics") { request, _ in metrics.response(to: request) }
        return router
    }

    /// Runs a program with text as its input, and returns its exit code and output.
    private func run(_ program: String, _ arguments: [String], input: String = "") throws -> (Int32, String) {
        let (process, pipe) = (Process(), Pipe())
        process.executableURL = URL(filePath: "/usr/bin/env")
        process.arguments = [program] + arguments
        let file = try TemporaryDirectory.make(prefix: "holdfast-prometheus-") + "/input"
        try Data(input.utf8).write(to: URL(filePath: file))
        process.standardInput = try FileHandle(forReadingFrom: URL(filePath: file))
        (process.standardOutput, process.standardError) = (pipe, pipe)
        try process.run()
        let output = String(decoding: pipe.fileHandleForReading.readDataToEndOfFile(), as: UTF8.self)
        process.waitUntilExit()
        return (process.terminationStatus, output)
    }

    @Test("promtool has nothing to say about the metrics")
    func check() async throws {
        try await self.record()
        let (status, output) = try self.run("promtool", ["check", "metrics"], input: self.metrics.text())
        #expect(status == 0 && output.isEmpty, "\(output)")
    }

    @Test("each format is sent with its type")
    func formats() async throws {
        try await self.record()
        try await Application(router: self.router).test(.router) { client in
            let text = try await client.execute(uri: "/metrics", method: .get)
            #expect(text.headers[.contentType] == "text/plain; version=0.0.4; charset=utf-8")
            let headers: HTTPFields = [.accept: "application/openmetrics-text;version=1.0.0"]
            let metrics = try await client.execute(uri: "/metrics", method: .get, headers: headers)
            #expect(metrics.headers[.contentType] == "application/openmetrics-text; version=1.0.0; charset=utf-8")
            #expect(String(buffer: metrics.body).hasSuffix("\n# EOF\n"))
        }
    }

    @Test("a running Prometheus reads the metrics")
    func scrape() async throws {
        try await self.record()
        let folder = try TemporaryDirectory.make(prefix: "holdfast-prometheus-")
        defer { TemporaryDirectory.remove(folder) }
        try await Application(router: self.router).test(.live) { client in
            let target = "127.0.0.1:\(try #require(client.port))"
            let configuration = """
                global: {scrape_interval: 1s, scrape_timeout: 1s}
                scrape_configs: [{job_name: test, static_configs: [{targets: ['\(target)']}]}]
                """
            try Data(configuration.utf8).write(to: URL(filePath: "\(folder)/prometheus.yml"))
            let address = try SparePort.address()
            let prometheus = Process()
            prometheus.executableURL = URL(filePath: "/usr/bin/env")
            prometheus.arguments = [
                "prometheus", "--config.file=\(folder)/prometheus.yml", "--storage.tsdb.path=\(folder)/data",
                "--web.listen-address=\(address)", "--log.level=error",
            ]
            try prometheus.run()
            defer {
                prometheus.terminate()
                prometheus.waitUntilExit()
            }
            let query = ["query", "instant", "http://\(address)", "holdfast_lock_acquisitions_total{outcome=\"free\"}"]
            try await eventually("Prometheus has no metrics") {
                let (status, output) = try self.run("promtool", query)
                return status == 0 && output.contains("=> 1 @")
            }
        }
    }

    @Test("promtool accepts the alert rules, and their tests pass")
    func rules() throws {
        let folder = URL(filePath: #filePath).deletingLastPathComponent()
            .appending(path: "../../../../../Docs/Monitoring").path
        for (command, file) in [("check", "holdfast.rules.yml"), ("test", "holdfast.rules.test.yml")] {
            let (status, output) = try self.run("promtool", [command, "rules", "\(folder)/\(file)"])
            #expect(status == 0, "\(output)")
        }
    }
}
#endif
