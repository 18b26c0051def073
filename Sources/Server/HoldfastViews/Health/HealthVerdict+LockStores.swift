// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore

extension HealthVerdict {
    /// Finds running processes whose locks do not exclude each other, as during a deployment that changes the URL.
    mutating func judgeLockStores(of processes: [ProcessReport]) {
        var users: [LockStoreIdentity: [ProcessReport]] = [:]
        for process in processes {
            guard var store = process.lockStore else { continue }
            store.period = nil
            users[store, default: []].append(process)
        }
        // A process with several services has a report for each.
        let services = Dictionary(grouping: processes, by: \.name)
        func lacks(_ store: LockStoreIdentity, in process: ProcessReport) -> Bool {
            !services[process.name, default: []].contains {
                $0.id != process.id && $0.lockStore?.differs(from: store) == false
            }
        }
        let stores = users.sorted { $0.value[0].name < $1.value[0].name }.map { store, processes in
            var latest = store
            latest.period = processes.compactMap { $0.lockStore?.period }.max { $0.end < $1.end }
            return (key: latest, value: processes)
        }
        var found: [HealthProblem] = []
        for (index, one) in stores.enumerated() {
            for other in stores[(index + 1)...] where one.key.differs(from: other.key) {
                let these = one.value.filter { lacks(other.key, in: $0) }
                let those = other.value.filter { lacks(one.key, in: $0) }
                let programs = Set(those.map(\.program))
                let replica = these.first { programs.contains($0.program) }
                guard let first = replica ?? these.first,
                    let second = those.first(where: { $0.program == first.program }) ?? those.first
                else { continue }
                var problem = HealthProblem(
                    .storeUnsafe,
                    of: .store,
                    saying: "\(first.name) and \(second.name) use different lock stores (\(one.key.kind) and "
                        + "\(other.key.kind)), so their locks and jobs do not exclude each other",
                    next:
                        "stop the processes with the wrong URL; give unrelated applications a prefix= or schema= of their own for their caches"
                )
                // Different programs may share no lock.
                if replica == nil {
                    problem.status = .warning
                    problem.failures = 0
                }
                found.append(problem)
            }
        }
        if let worst = found.first(where: { $0.failures > 0 }) ?? found.first { self.add(worst) }
    }
}
