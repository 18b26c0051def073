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

/// Writes a report every second, in one process of all.
///
/// A nightly report would have the schedule `.cron("0 3 * * *")`.
struct ReportWriter: Service {
    let locks: LockService
    let logger: Logger
    let reports = Counter(label: "reports_total")

    func run() async throws {
        try await cancelWhenGracefulShutdown {
            try await self.locks.runScheduled("reports", every: .interval(.seconds(1))) { run in
                self.logger.info("report written", metadata: ["fencing-token": "\(run.fencingToken)"])
                self.reports.increment()
            }
        }
    }
}

/// Watches the outbox while it is the leader of all processes; the others stand by.
struct Supervisor: Service {
    let locks: LockService
    let logger: Logger

    func run() async throws {
        let election = try LeaderElection("supervisor", on: self.locks)
        // A shutdown cancels the campaign, and the next process leads at once.
        try await cancelWhenGracefulShutdown {
            try await election.campaign { term in
                self.logger.info("leading", metadata: ["term": "\(term.token)"])
                while true { try await Task.sleep(for: .seconds(10)) }  // looks for mails that were not sent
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
let observer = ObserverGroup([LoggingObserver(logger: logger), MetricsObserver(store: "locks")])
let holdfast = try HoldfastService.fromEnvironment(default: "sqlite:", configuration: .init(lockObserver: observer))
let locks = holdfast.locks
// Holdfast comes first: a group stops its services in reverse order.
let group = ServiceGroup(
    services: [
        holdfast, MailSender(locks: locks), ReportWriter(locks: locks, logger: logger),
        Supervisor(locks: locks, logger: logger), Demonstration(),
    ],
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
