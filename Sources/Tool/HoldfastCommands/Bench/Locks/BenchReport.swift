// SPDX-License-Identifier: Apache-2.0

package import HoldfastSystem

/// The results of one workload.
package struct BenchReport: Sendable {
    private let workload: BenchWorkload
    private let logs: [BenchLog]
    private let started: Int64
    private let cpu: Int64

    /// Creates a report.
    ///
    /// - Parameters:
    ///   - workload: The workload.
    ///   - logs: The logs of all workers.
    ///   - started: The time at which the workers started.
    ///   - cpu: The processor time of all client processes.
    package init(_ workload: BenchWorkload, logs: [BenchLog], started: Int64, cpu: Int64) {
        self.workload = workload
        self.logs = logs
        self.started = started
        self.cpu = cpu
    }

    /// The number of changes of the owner, and how often the lock had more holders than its mode allows.
    ///
    /// `gaps` has the times from the last holder's call of release until another worker held the lock, in ascending order.
    package var handovers: (count: Int, overlaps: Int, gaps: [Int64]) {
        var stays: [(entered: Int64, left: Int64, limit: Int64, worker: Int)] = []
        for log in self.logs {
            for index in 0..<log.count {
                stays.append((log.entered[index], log.left[index], log.limits[index], log.worker))
            }
        }
        stays.sort { $0.entered < $1.entered }
        var (count, overlaps) = (0, 0)
        var present: [(left: Int64, limit: Int64)] = []
        var gaps: [Int64] = []
        var last: Int?
        for stay in stays {
            if let last, last != stay.worker {
                count += 1
                if let freed = present.map(\.left).max(), freed <= stay.entered { gaps.append(stay.entered - freed) }
            }
            last = stay.worker
            present.removeAll { $0.left <= stay.entered }
            present.append((stay.left, stay.limit))
            if let limit = present.map(\.limit).min(), Int64(present.count) > limit { overlaps += 1 }
        }
        return (count, overlaps, gaps.sorted())
    }

    /// Jain's fairness index of the workers' shares: 1 if all are equal, 1/n if one worker has all (Jain, Chiu, Hawe
    /// 1984).
    package var jain: Double? {
        let shares = self.logs.map { Double($0.count) }
        let total = shares.reduce(0, +)
        guard total > 0 else { return nil }
        return total * total / (Double(shares.count) * shares.reduce(0) { $0 + $1 * $1 })
    }

    /// A quantile of sorted values.
    package static func quantile(_ part: Double, of sorted: [Int64]) -> Int64? {
        guard !sorted.isEmpty else { return nil }
        return sorted[min(sorted.count - 1, Int(part * Double(sorted.count)))]
    }

    /// The report as a line of JSON, with the same members as those of the scripts for other lock libraries.
    ///
    /// - Parameters:
    ///   - peer: The name of the measured library.
    ///   - version: Its version.
    ///   - processes: The number of processes that shared the workers.
    /// - Returns: An object.
    package func json(peer: String, version: String, processes: Int) -> JSONValue {
        let cycles = self.logs.flatMap { log in zip(log.asked, log.ended).map { $1 - $0 } }.sorted()
        let last = self.logs.compactMap(\.ended.last).max() ?? self.started
        let seconds = max(Double(last - self.started) / 1e9, 1e-9)
        let cpuSeconds = Double(self.cpu) / 1e9
        var members: JSONObject = [
            "peer": .string(peer),
            "version": .string(version),
            "workload": .string(self.workload.rawValue),
            "ops_per_s": .decimal(Double(cycles.count) / seconds, places: 1),
            "p50_us": Self.micros(Self.quantile(0.5, of: cycles)),
            "p99_us": Self.micros(Self.quantile(0.99, of: cycles)),
            "cpu_s": .decimal(cpuSeconds, places: 3),
            "secs": .decimal(seconds, places: 3),
            "client_cpu_us_per_op": cycles.isEmpty
                ? .null : .decimal(cpuSeconds * 1e6 / Double(cycles.count), places: 1),
            "processes": .integer(Int64(processes)),
        ]
        if self.workload.isContended { members += self.contention(seconds: seconds) }
        let failed = self.logs.reduce(0) { $0 + $1.failed }
        if failed > 0 {
            members["failed"] = .integer(failed)
            members["error"] = .optional(self.logs.compactMap(\.firstError).first)
        }
        return .object(members)
    }

    private func contention(seconds: Double) -> JSONObject {
        let (count, overlaps, gaps) = self.handovers
        let shares = self.logs.map(\.count)
        let longestWait = self.logs.flatMap { log in zip(log.asked, log.entered).map { $1 - $0 } }.max()
        return [
            "handoffs_per_s": .decimal(Double(count) / seconds, places: 1),
            "handoff_p50_us": Self.micros(Self.quantile(0.5, of: gaps)),
            "jain": self.jain.map { .decimal($0, places: 3) } ?? .null,
            "min_share": .integer(Int64(shares.min() ?? 0)),
            "max_share": .integer(Int64(shares.max() ?? 0)),
            "wait_max_ms": longestWait.map { .decimal(Double($0) / 1e6, places: 1) } ?? .null,
            "overlaps": .integer(Int64(overlaps)),
        ]
    }

    private static func micros(_ nanoseconds: Int64?) -> JSONValue {
        nanoseconds.map { .decimal(Double($0) / 1000, places: 1) } ?? .null
    }
}
