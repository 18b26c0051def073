// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// Whether Ctrl-Z stopped holdfast and no lease was renewed since.
///
/// A lock that is lost then was lost by the pause, not by the store.
final class PauseFlag: Sendable {
    private let flag = Atomic(false)

    /// Whether a pause may explain a loss.
    var isOpen: Bool { self.flag.load(ordering: .relaxed) }

    /// Notes that the process is about to stop.
    func begin() { self.flag.store(true, ordering: .relaxed) }

    /// Notes that a lease was renewed.
    func end() { self.flag.store(false, ordering: .relaxed) }
}
