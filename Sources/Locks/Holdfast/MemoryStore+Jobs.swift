// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import Synchronization

extension MemoryStore: JobStore {
    package func jobs(named names: [Resource]) async -> [Resource: StoredJob] {
        self.table.withLock { $0.jobs.jobs(named: names, at: self.now()) }
    }

    package func write(_ job: StoredJob, under grant: GrantKey, keptFor retention: Duration) async -> Bool {
        self.table.withLock { $0.write(job, under: grant, keptFor: retention, at: self.now()) }
    }

    package func jobs() async -> [Resource: StoredJob] { self.table.withLock { $0.jobs.all(at: self.now()) } }
}
