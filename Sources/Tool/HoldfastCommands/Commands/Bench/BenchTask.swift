// SPDX-License-Identifier: Apache-2.0

import ArgumentParser

/// The workload that `--workload` selects.
package enum BenchTask: Sendable, Hashable, ExpressibleByArgument {
    /// Cycles of acquire and release.
    case locks(BenchWorkload)
    /// An additional holder and an additional waiter beside many others.
    case crowd
    /// Reads and writes of a cache.
    case cache(CacheWorkload)
    /// Many getters of one cached key.
    case stampede

    /// Reads the name of a workload.
    package init?(argument: String) {
        if let workload = BenchWorkload(rawValue: argument) {
            self = .locks(workload)
        } else if let workload = CacheWorkload(rawValue: argument) {
            self = .cache(workload)
        } else if argument == "crowd" {
            self = .crowd
        } else if argument == "stampede" {
            self = .stampede
        } else {
            return nil
        }
    }

    /// The names of all workloads, for error messages and the help.
    package static var allValueStrings: [String] {
        BenchWorkload.allCases.map(\.rawValue) + ["crowd"] + CacheWorkload.allCases.map(\.rawValue) + ["stampede"]
    }
}

extension BenchWorkload: ExpressibleByArgument {}
extension BenchCalls: ExpressibleByArgument {}
