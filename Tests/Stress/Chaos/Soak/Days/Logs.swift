// SPDX-License-Identifier: Apache-2.0

import Foundation

/// The logs of the replicas, and the alerts that `holdfast serve` has sent.
struct Logs {
    /// A line of the file of alerts.
    private struct Delivery: Decodable {
        struct Message: Decodable { let alerts: [Alert] }
        struct Alert: Decodable {
            let status: String
            let fingerprint: String
            let startsAt: String
            let annotations: [String: String]
        }

        let time: Double
        let message: Message
    }

    let directory: String

    private var alertCommand: String { "\(self.directory)/alerts" }

    /// Writes a program for `--alerts-command`, and returns its path.
    func makeAlertCommand() throws -> String {
        let script = #"""
            #!/bin/sh
            printf '{"time": %s, "message": %s}\n' "$(date +%s)" "$(tr -d '\n')" >>"$0.jsonl"
            """#
        try script.write(toFile: self.alertCommand, atomically: true, encoding: .utf8)
        try FileManager.default.setAttributes([.posixPermissions: 0o700], ofItemAtPath: self.alertCommand)
        try Data().write(to: URL(filePath: "\(self.alertCommand).jsonl"))
        return self.alertCommand
    }

    /// Reads the alerts, the lost locks, the gaps of the feed, and the failed runs, which `holdfast jobs` shows only until the next run.
    func addEvents(to history: inout History) throws {
        // Each delivery also lists the alerts that are still firing.
        var known: Set<[String]> = []
        for line in try lines(of: "\(self.alertCommand).jsonl") {
            let delivery = try JSONDecoder().decode(Delivery.self, from: Data(line.utf8))
            for alert in delivery.message.alerts where alert.status == "firing" {
                guard known.insert([alert.fingerprint, alert.startsAt]).inserted else { continue }
                history.alerts.append((alert.annotations["summary"] ?? line, delivery.time))
            }
        }
        let failure = /job.outcome=(?:failed|timedOut) job.time=(\S+) lock.resource=(\S+)/
        let interruption = /job.outcome=interrupted job.time=(\S+) lock.resource=(\S+)/
        for log in try FileManager.default.contentsOfDirectory(atPath: self.directory) where log.hasPrefix("replica") {
            for line in try lines(of: "\(self.directory)/\(log)") {
                if line.contains("scheduled job"), let match = line.firstMatch(of: failure) {
                    try history.failedRuns[String(match.2), default: []].insert(Self.time(match.1))
                } else if line.contains("scheduled job"), let match = line.firstMatch(of: interruption) {
                    try history.interruptedRuns[String(match.2), default: []].insert(Self.time(match.1))
                } else if line.contains("lock lost while in use") {
                    let loss = try History.LostLock(
                        resource: String(line.firstMatch(of: /lock.resource=(\S+)/)?.1 ?? ""),
                        reason: String(line.firstMatch(of: /reason=(\S+)/)?.1 ?? ""),
                        time: Self.time(line.prefix { $0 != " " })
                    )
                    history.lostLocks.append(loss)
                } else if line.contains("the change feed has lost changes") {
                    try history.gapsOfFeed.append(Self.time(line.prefix { $0 != " " }))
                }
            }
        }
    }

    private static func time(_ text: Substring) throws -> Double {
        try Date(String(text), strategy: .iso8601).timeIntervalSince1970
    }
}

/// Returns the lines of a log.
func lines(of path: String) throws -> [String] {
    try Data(contentsOf: URL(filePath: path)).split(separator: UInt8(ascii: "\n")).map {
        String(decoding: $0, as: UTF8.self)
    }
}
