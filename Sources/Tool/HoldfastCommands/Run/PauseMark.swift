// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// Whether Ctrl-Z stopped holdfast and no lease was renewed since.
///
/// A lock that is lost then was lost by the pause, not by the store.
final class PauseMark: Sendable {
    private let mark = Atomic(false)

    /// Whether a pause may explain a loss.
    var isOpen: Bool { self.mark.load(ordering: .relaxed) }

    /// Notes that the process is about to stop.
    func begin() { self.mark.store(true, ordering: .relaxed) }

    /// Notes that a lease was renewed.
    func end() { self.mark.store(false, ordering: .relaxed) }
}
