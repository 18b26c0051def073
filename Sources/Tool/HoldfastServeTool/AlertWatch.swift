// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import AsyncHTTPClient
import Holdfast
import HoldfastAlerts
import HoldfastConsole
import HoldfastHummingbird
import HoldfastServer
import HoldfastSystem
import NIOCore
import NIOHTTP1
import ServiceLifecycle

/// Prints outages of the store and alerts, and sends the alerts where the settings say.
struct AlertWatch: Service {
    private let alerts: AlertService
    private let monitor: StoreMonitor
    private let tierMonitor: TierMonitor?

    /// Creates the service.
    ///
    /// - Parameters:
    ///   - exposition: The metrics.
    ///   - sinks: Where alerts go besides the log.
    init(_ exposition: Exposition, sinks: [any AlertSink]) {
        var configuration = AlertConfiguration()
        configuration.onFailure = Self.log
        self.alerts = AlertService(sinks: sinks + [LogAlertSink(write: Self.log)], configuration: configuration) {
            let samples = MetricSample.samples(in: await exposition.text())
            return samples.filter { $0.name != LockNames.healthFailures } + exposition.monitor.problems
        }
        self.monitor = exposition.monitor
        self.tierMonitor = exposition.tierMonitor
    }

    /// Watches until the server shuts down.
    func run() async throws {
        await cancelWhenGracefulShutdown {
            async let monitoring: Void = self.monitor.run(log: Self.log)
            async let tierMonitoring: Void? = self.tierMonitor?.run(log: Self.log)
            await self.alerts.run()
            await monitoring
            await tierMonitoring
        }
    }

    private static func log(_ line: String) { Output.note(TerminalText.escaped(line)) }

    /// Sends a POST request, and returns the status of the answer.
    static func send(to url: String, headers: [String: String], body: [UInt8]) async throws -> Int {
        var request = HTTPClientRequest(url: url)
        request.method = .POST
        for (name, value) in headers { request.headers.add(name: name, value: value) }
        request.body = .bytes(body)
        var configuration = HTTPClient.Configuration()
        // The delivery is repeated anyway, and the log gets the cause at once.
        configuration.connectionPool.retryConnectionEstablishment = false
        return try await HTTPClient.withHTTPClient(configuration: configuration) { client in
            let response = try await client.execute(request, timeout: .seconds(30))
            // After 301, 302 and 303 the client goes on with GET, so the alerts have not arrived.
            let redirect = response.history.map(\.responseHead.status.code).first { (301...303).contains($0) }
            return Int(redirect ?? response.status.code)
        }
    }
}
#endif
