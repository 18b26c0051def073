// SPDX-License-Identifier: Apache-2.0

// A background worker with ServiceLifecycle. Any number of processes may run it: they take turns at the outbox, and one
// of them writes the reports.

import Foundation
import HoldfastKit
import Logging
import Metrics
import MetricsTestKit
import ServiceLifecycle

/// Sends the mails of an outbox, in one process at a time, so that no mail is sent twice.
struct MailSender: Service {
    let locks: LockService
    let batches = Counter(label: "mail_batches_total")

    func run() async throws {
        // A shutdown lets a batch that has begun come to its end.
        while !Task.isShuttingDownGracefully {
            try await self.locks.withLock("outbox") { _ in
                try await Task.sleep(for: .milliseconds(100))  // reads and sends mails
                self.batches.increment()
            }
        }
    }
}

/// Ends this demonstration after 3 seconds, with the signal that systemd and Kubernetes send.
struct Demonstration: Service {
    func run() async throws {
        try await Task.sleep(for: .seconds(3))
        kill(getpid(), SIGTERM)
        try await gracefulShutdown()
    }
}

// A service would choose a metrics backend here, such as Prometheus. This one keeps the numbers for the last line.
let metrics = TestMetrics()
MetricsSystem.bootstrap(metrics)
let logger = Logger(label: "worker")

// The store is the one that HOLDFAST_STORE names, or else this user's SQLite file.
let holdfast = try HoldfastService.fromEnvironment(default: "sqlite:", logger: logger, metrics: metrics)

// One process of all writes a report every second. A nightly one would have the schedule `.cron("0 3 * * *")`.
try holdfast.schedule("reports", every: .interval(.seconds(1))) { _ in Counter(label: "reports_total").increment() }

// One process of all watches the outbox, and the others stand by. After a shutdown, the next one leads at once.
try holdfast.lead("supervisor") { [logger] term in
    logger.info("leading", metadata: ["term": "\(term.token)"])
    while true { try await Task.sleep(for: .seconds(10)) }  // looks for mails that were not sent
}

// A group stops its services in reverse order: Holdfast comes after what its jobs use, and before its users.
let group = ServiceGroup(
    services: [holdfast, MailSender(locks: holdfast.locks), Demonstration()],
    gracefulShutdownSignals: [.sigterm, .sigint],
    logger: logger
)
try await group.run()

let batches = metrics.counterTotal(label: "mail_batches_total")
let reports = metrics.counterTotal(label: "reports_total")
let acquired = metrics.counterTotal(label: LockNames.acquisitionsTotal)
let isRight = batches > 0 && reports > 0 && acquired > batches
print("\(isRight ? "ok" : "failed"): \(batches) batches of mail, \(reports) reports, \(acquired) locks, clean shutdown")
exit(isRight ? 0 : 1)
