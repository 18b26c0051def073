// SPDX-License-Identifier: Apache-2.0

import Dispatch
import HoldfastCore

/// A timer that ignores task cancellation, for work that must be completed.
final class Pause: Sendable {
    static let shared = Pause()

    private let queue = DispatchQueue(label: "holdfast.zookeeper.pauses")

    /// Calls a function after a pause.
    func call(after pause: Duration, _ body: @escaping @Sendable () -> Void) {
        self.queue.asyncAfter(deadline: .now() + .nanoseconds(Int(pause.nanoseconds)), execute: body)
    }
}
