// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// The enforcement of ``LockOptions/atMost``.
///
/// A limit has a timer of its own, which outlasts a loss of the lease: the lock of hung work must still be released.
extension Engine {
    /// Starts the limit of a hold now.
    func limit(_ lease: Lease, to duration: Duration) {
        let core = lease.core
        let limit = HoldLimit(
            handle: core.isHeldOnce ? nil : ObjectIdentifier(lease),
            duration: duration,
            stop: self.now.advanced(by: min(duration, Limits.maximumWait)),
            margin: LockOptions(atMost: duration).lease(orElse: core.lease) * self.configuration.timeline.marginFraction
        )
        core.add(limit)
        self.checkLimit(of: core, at: limit.stop)
    }

    /// Ends a lease that has reached its limit, and releases its lock when the margin has passed as well.
    func enforceLimit(of core: LeaseCore, at now: Instant) {
        guard let due = core.limitDue else {
            if !core.isHeld { self.state.withLock { $0.limited[core.key.id] = nil } }
            return
        }
        guard now >= due else { return self.checkLimit(of: core, at: due) }
        if core.isPastLimit {
            self.remove(core)
            self.cleanUpLater(core.key, until: now.advanced(by: core.lease))
        } else {
            self.endAtLimit(core, at: now)
            self.checkLimit(of: core, at: core.limitDue ?? now)
        }
    }

    /// Ends a lease if it has reached its limit, which cancels its work.
    func endAtLimit(_ core: LeaseCore, at now: Instant) {
        if core.endAtLimit(at: now) { self.forget(core, because: .deadline) }
    }

    /// Schedules a check of the limit, unless an earlier one is scheduled.
    private func checkLimit(of core: LeaseCore, at instant: Instant) {
        let mustWake = self.state.withLock { state -> Bool in
            state.limited[core.key.id] = core
            state.wheel.pull(.limit(core.key.id), to: instant)
            return Self.armed(for: instant, in: &state)
        }
        if mustWake { self.timerEvent.wake(.timer) }
    }
}
