// SPDX-License-Identifier: Apache-2.0

import ShopAPI

@testable import HoldfastChaos

extension History {
    /// 300 s in which the jobs run, a replica leads, and the verdict is well.
    static let withoutViolations: History = {
        var history = History(time: 0...300, processes: [History.Process(release: 0, started: 0)])
        history.sizes = Array(
            repeating: History.Size(partsOfStore: ["entries": 100_000], replicas: 20_000_000),
            count: 2
        )
        history.verdicts = (0...300).map { History.Verdict(time: Double($0), status: "well") }
        history.heartbeats = (0..<300).map { History.Heartbeat(token: 1, time: Double($0)) }
        history.results = Shop.jobs(inRelease: 0).mapValues { Array(stride(from: 0, to: 300, by: Double($0))) }
        return history
    }()

    /// The promises that are broken, once for each violation.
    var brokenPromises: [String] {
        Judge(self).promises.flatMap { name, findings in
            findings.filter { $0.allowedBy == nil }.map { _ in name }
        }
    }

    mutating func warn(at second: Int) {
        self.verdicts[second] = History.Verdict(time: Double(second), status: "warning")
    }
}
