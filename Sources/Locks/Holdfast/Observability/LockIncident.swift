// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// Something that goes wrong with a lock in one process, and leaves no trace in the store.
package enum LockIncident: String, Sendable, CaseIterable {
    case lost, outlived, deadlock, renewalUnanswered, requestFailed

    fileprivate static let maximumLocks = 4

    /// How long operators are told of it; those that recur while their cause lasts end soon after it.
    fileprivate var lifetime: Duration {
        self == .renewalUnanswered || self == .requestFailed ? .seconds(15) : .seconds(60)
    }
}

extension Engine {
    /// Remembers an incident with a held lock, unless that belongs to a cache, which counts its own calls.
    func note(_ incident: LockIncident, with core: LeaseCore) {
        if !core.belongsToCache { self.note(incident, with: core.key.resource) }
    }

    /// Remembers the last incidents of each kind.
    func note(_ incident: LockIncident, with resource: Resource) {
        let end = self.now.advanced(by: incident.lifetime)
        self.state.withLock { state in
            var ends = state.incidents[incident] ?? [:]
            ends[resource] = end
            if ends.count > LockIncident.maximumLocks, let oldest = ends.min(by: { $0.value < $1.value }) {
                ends[oldest.key] = nil
            }
            state.incidents[incident] = ends
        }
    }
}

extension LockService {
    /// The name of the lock of each recent incident, by its kind; a space and a number follow that for earlier ones.
    package var incidents: [String: String] {
        let now = self.engine.now
        var names: [String: String] = [:]
        for (incident, ends) in self.engine.state.withLock({ $0.incidents }) {
            for (index, lock) in ends.filter({ now < $0.value }).sorted(by: { $0.value > $1.value }).enumerated() {
                names[index == 0 ? incident.rawValue : "\(incident.rawValue) \(index)"] = lock.key.name
            }
        }
        return names
    }
}
