// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Synchronization

/// A counter of the requests that have been sent.
final class Waiting: Sendable {
    private let number = Mutex(0)

    var count: Int { self.number.withLock { $0 } }

    func add() { self.number.withLock { $0 += 1 } }
}
#endif
