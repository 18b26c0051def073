// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSupport
import Synchronization

/// Something that goes wrong with a lock in one process, and leaves no trace in the store.
package enum LockIncident: String, Sendable, CaseIterable {
    case lost, outlived, deadlock, renewalUnanswered, requestFailed

    /// How long operators are told of it; those that recur while their cause lasts end soon after it.
    fileprivate var lifetime: Duration {
        self == .renewalUnanswered || self == .requestFailed ? .seconds(15) : .seconds(60)
    }
}

extension Engine {
    /// Remembers the last incident of each kind, except with the locks of caches, whose names contain keys.
    func note(_ incident: LockIncident, with resource: Resource) {
        guard resource.cachePath == nil else { return }
        let end = self.now.advanced(by: incident.lifetime)
        self.state.withLock { $0.incidents[incident] = (resource, end) }
    }
}

extension LockService {
    /// The name of the lock of each recent incident, by its kind.
    package var incidents: [String: String] {
        let now = self.engine.now
        let recent = self.engine.state.withLock { $0.incidents }.filter { now < $0.value.end }
        return Dictionary(uniqueKeysWithValues: recent.map { ($0.key.rawValue, $0.value.resource.name) })
    }
}
