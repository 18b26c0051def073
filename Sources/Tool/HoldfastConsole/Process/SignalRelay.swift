// SPDX-License-Identifier: Apache-2.0

import CHoldfastProcess
import HoldfastSystem
import Synchronization

/// Receives signals on its own thread and passes them to a handler.
///
/// Without a handler they have their default effect.
package final class SignalRelay: Sendable {
    /// The relay of this process.
    package static let shared = SignalRelay()

    private let handler = Mutex<(@Sendable (Int32) -> Void)?>(nil)

    private let stopNote = Mutex<(@Sendable () -> Void)?>(nil)

    private init() {}

    /// Starts the thread that receives the signals.
    ///
    /// Call this once, at the beginning of main.
    package func start() {
        hf_signals_prepare()
        let context = Unmanaged.passUnretained(self).toOpaque()  // exists as long as the process
        _ = hf_signals_start(
            { number, context in
                guard let context else { return }
                Unmanaged<SignalRelay>.fromOpaque(context).takeUnretainedValue().received(number)
            },
            context
        )
    }

    /// Sets the handler; `nil` restores the default effect.
    ///
    /// - Parameter handler: Called on the signal thread; must not block.
    package func handle(_ handler: (@Sendable (Int32) -> Void)?) { self.handler.withLock { $0 = handler } }

    /// Sets a function that warns the user before Ctrl-Z stops this process.
    ///
    /// - Parameter note: Called on the signal thread; must not block.
    package func beforeStop(_ note: (@Sendable () -> Void)?) { self.stopNote.withLock { $0 = note } }

    private func received(_ number: Int32) {
        if number == SIGTSTP {
            if hf_is_job() != 0 { self.stopNote.withLock { $0 }?() }
            hf_signals_stop()
        } else if let handler = self.handler.withLock({ $0 }) {
            handler(number)
        } else if number != SIGWINCH, number != SIGCONT {
            hf_signals_die(number)
        }
    }

    /// Whether a signal asks the process to end.
    package static func isTerminating(_ number: Int32) -> Bool {
        number == SIGINT || number == SIGTERM || number == SIGHUP || number == SIGQUIT
    }
}
