// SPDX-License-Identifier: Apache-2.0

import Holdfast

/// How a process has ended, and which process has taken its place.
extension ProcessReport {
    /// Whether the process has shut down; a server reports with ``ended`` too, but without ``uptime``.
    package var isFinal: Bool { self.ended == true && self.uptime != nil }

    /// Whether an error has ended the process, or its last call of some kind has just failed.
    package var endsInFailure: Bool {
        let calls = Array((self.calls ?? [:]).values) + self.caches.flatMap(\.allCalls.values)
        return self.error != nil || calls.contains(where: \.endsInFailure)
    }

    /// For how long the process had run; one of 0.4 does not tell that, and so replaces no other.
    package var lifetime: Duration {
        let year = 365.0 * 86_400
        return .seconds(min(max(0, self.uptime ?? year), year))
    }

    /// How long ago the process started.
    package var timeSinceStart: Duration { self.age + self.lifetime }

    /// Returns whether the process started after the last report of another one.
    package func started(after other: ProcessReport) -> Bool {
        // Some tiers tell ages in whole seconds. Replicas that start together must not pass for each other's successors.
        let tolerance: Duration = other.isFinal || other.lifetime > .seconds(5) ? .seconds(1) : .zero
        return self.timeSinceStart <= other.age + tolerance
    }

    /// Returns whether the process may have taken the place of one that has failed.
    func maySucceed(_ other: ProcessReport) -> Bool {
        other.id != self.id && other.program == self.program && self.started(after: other)
            && (other.ended != true || other.endsInFailure)
    }
}
