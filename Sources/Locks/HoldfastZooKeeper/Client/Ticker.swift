// SPDX-License-Identifier: Apache-2.0

import Dispatch
import HoldfastCore

/// A repeating timer with its own queue, which ends when the object is destroyed.
final class Ticker: @unchecked Sendable {
    // Dispatch sources are thread-safe, although Dispatch does not declare them as `Sendable`.
    private let source: any DispatchSourceTimer

    /// Creates a timer without starting it.
    init(every pause: Duration) {
        let queue = DispatchQueue(label: "holdfast.zookeeper.ticks", qos: .userInitiated)
        let nanoseconds = DispatchTimeInterval.nanoseconds(Int(pause.nanoseconds))
        self.source = DispatchSource.makeTimerSource(queue: queue)
        self.source.schedule(deadline: .now() + nanoseconds, repeating: nanoseconds)
    }

    deinit { self.source.cancel() }

    /// Starts the timer; must be called only once.
    func start(_ tick: @escaping @Sendable () -> Void) {
        self.source.setEventHandler(handler: tick)
        self.source.resume()
    }

    /// Stops the timer permanently.
    func stop() { self.source.cancel() }
}
