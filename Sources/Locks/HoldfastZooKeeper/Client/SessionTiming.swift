// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The timeout of a session, and the durations that follow from it.
struct SessionTiming: Sendable {
    /// The time for which the leader certainly keeps a session after it has heard of it.
    let timeout: Duration
    /// How long a holder can rely on a lock.
    let lease: Duration
    /// The initial state of the leader's timeout for a new session.
    let contact: LeaderContact

    init(timeout: Duration, settings: SessionSettings) {
        self.timeout = timeout
        self.lease = LeaderContact.sessionLease(session: timeout, tick: settings.tick)
        self.contact = LeaderContact(session: timeout, tick: settings.tick)
    }
}
