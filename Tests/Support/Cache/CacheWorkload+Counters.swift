// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastTestSupport
import HoldfastTesting

// Counters that several tasks of all processes increment and take at the same time.
//
// A tier may drop a counter, after which it begins anew. Each beginning starts a series with a number of its own, which
// is a key of the history. A value is that number and the count, so equal updates make equal values.
extension CacheWorkload {
    private static let seriesLength = 1_000_000

    func keepCounting(_ counters: Numbers) async throws {
        while try await self.nextBeat() {
            guard self.random(4) == 0 else { continue }
            let key = self.choose(Self.counterKeys)
            try await withThrowingDiscardingTaskGroup { group in
                for _ in 0..<2 {
                    group.addTask {
                        try await self.stagger()
                        await self.update(key, in: counters, takes: self.random(8) == 0)
                    }
                }
            }
        }
    }

    /// Adds one to a counter, or removes it as a caller does who redeems a one-time code.
    private func update(_ key: String, in counters: Numbers, takes: Bool) async {
        var start = self.host.now()
        var attempt: (key: String, version: UInt64, method: CacheHistoryEvent.Method)?
        func end(as outcome: CacheHistoryEvent.Outcome) {
            guard let (key, version, method) = attempt.take() else { return }
            self.record(.changed(key: key, version: version, outcome), since: start) { $0.method = method }
        }
        do {
            try await counters.update(key) { old in
                end(as: .refused)
                if takes, old == nil { return nil }
                let new = (old ?? Int(self.nextVersion()) * Self.seriesLength) + 1
                let (series, version) = Self.position(of: new, at: key)
                let method = CacheHistoryEvent.Method.update(of: old == nil ? nil : version - 1)
                (start, attempt) = (self.host.now(), (series, version, method))
                self.record(.changing(key: series, version: version, isRemoval: takes)) { $0.method = method }
                return takes ? nil : new
            }
            end(as: .returned)
        } catch {
            end(as: (error as? CacheError)?.code == .conflict ? .refused : .failed)
        }
    }

    func recordRead(ofCounter key: String, value: Int, since start: Duration, at level: CacheOptions.Consistency? = nil)
    {
        let (series, version) = Self.position(of: value, at: key)
        self.record(.read(key: series, version: version), since: start) { $0.consistency = level }
    }

    private static func position(of value: Int, at key: String) -> (series: String, version: UInt64) {
        ("\(key)/\(value / self.seriesLength)", UInt64(value % self.seriesLength))
    }
}
