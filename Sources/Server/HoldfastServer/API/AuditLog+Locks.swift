// SPDX-License-Identifier: Apache-2.0

import HoldfastAudit
import HoldfastCore

extension AuditLog {
    /// A lock, and the id of its request if that is known.
    typealias Subject = (lock: Resource, request: RequestID?)

    /// Records what a caller did with a lock, or the error that prevented it.
    func record(_ action: AuditAction, on subject: Subject, by caller: Caller, error: (any Error)? = nil) {
        var entry = AuditEntry(action, by: caller.actor, on: subject.lock.name)
        // The id in the store, whose first digits `holdfast show` has too.
        if let id = subject.request { entry.identify(by: caller.storeID(of: id)) }
        if let error { entry.outcome = .refused(code: Problem(for: error).code) }
        self.record(entry)
    }
}
