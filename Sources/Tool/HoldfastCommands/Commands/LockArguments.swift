// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
package import Holdfast
package import HoldfastConsole
package import HoldfastCore
import HoldfastSystem

/// The options of a lock request.
package struct LockArguments: ParsableArguments {
    /// Whether the lock is shared.
    @Flag(name: .shortAndLong, help: "Share the lock with other holders; the same as --mode shared.")
    package var shared = false

    /// Whether the lock is exclusive in so many words.
    @Flag(name: [.customShort("x"), .short, .long], help: "Take the lock alone, which is the default.")
    package var exclusive = false

    /// The mode from `--mode`.
    @Option(
        name: .customLong("mode"),
        help: ArgumentHelp(
            "exclusive, shared, update (shared, but can be upgraded; one at a time) or permit:N (one of N) (default: exclusive).",
            valueName: "mode"
        ),
        transform: Self.parseMode
    )
    package var chosenMode: LockMode?

    /// The priority.
    @Option(
        name: .long,
        help: ArgumentHelp(
            "Move the request forward in the queue, as if it had come n seconds earlier; -100 to 100.",
            valueName: "n"
        )
    )
    package var priority = 0

    /// Whether the request takes a free lock without waiting in the queue.
    @Flag(
        name: .long,
        help: "Do not wait in the queue, but take the lock when it is free: faster, but not fair. For one lock only."
    )
    package var barging = false

    /// The wait limit from `--wait`.
    @Option(
        name: .customLong("wait"),
        help: ArgumentHelp(
            "How long to wait for the lock, such as 10s or 500ms; 0 does not wait (default: forever).",
            valueName: "duration"
        ),
        transform: DurationText.parse
    )
    package var chosenWait: Duration?

    /// The wait limit from `-w`.
    @Option(
        name: [.customShort("w", allowingJoined: true), .long],
        help: ArgumentHelp("The same as --wait, as for flock.", valueName: "duration"),
        // Here the last number can lack its unit too, as in `1m30`.
        transform: { try DurationText.parse($0.last?.isLetter ?? true ? $0 : $0 + "s") }
    )
    package var timeout: Duration?

    /// Whether the request does not wait.
    @Flag(name: [.short, .long, .customLong("nb")], help: "Do not wait for the lock; the same as --wait 0.")
    package var nonblock = false

    /// Whether a long wait and a lock that was not acquired are not reported.
    @Flag(name: .shortAndLong, help: "Do not say what a long wait is for, or that the lock was not acquired.")
    package var quiet = false

    /// The lease.
    @Option(
        name: .long,
        help: ArgumentHelp(
            "How long the lock stays held after its last renewal, 100ms to 24h (default: 30s).",
            valueName: "duration"
        ),
        transform: DurationText.parse
    )
    package var lease: Duration = .seconds(30)

    /// The lock delay.
    @Option(
        name: .long,
        help: ArgumentHelp(
            "How long nobody can acquire the lock after its holder vanished, at most 1m (default: 0).",
            valueName: "duration"
        ),
        transform: DurationText.parse
    )
    package var lockDelay: Duration = .zero

    /// The label.
    @Option(name: .long, help: ArgumentHelp("A description that `holdfast ls` shows.", valueName: "text"))
    package var label: String?

    /// Creates the options for the argument parser.
    package init() {}

    /// The help text for names of locks.
    package static let nameHelp: ArgumentHelp =
        "The name of the lock: 1 to 512 bytes, without control characters and braces."

    /// How long the store has to answer, however short the wait limit is: a new process has to connect first.
    package static let shortestRequest: Duration = .seconds(2)

    /// The mode of the lock.
    package var mode: LockMode { self.chosenMode ?? (self.shared ? .shared : .exclusive) }
    /// The maximum time to wait for the lock; `nil` for no limit.
    package var wait: Duration? { self.nonblock ? .zero : self.chosenWait ?? self.timeout }
    /// The fairness.
    package var fairness: LockRequest.Fairness { self.barging ? .barging : .fair }

    /// The settings of a request, with a label if none was given.
    package func options(label: String? = nil) -> LockOptions {
        LockOptions(
            waitLimit: self.wait,
            lease: self.lease,
            priority: self.priority,
            fairness: self.fairness,
            lockDelay: self.lockDelay,
            label: self.label ?? label
        )
    }

    private static func parseMode(_ text: String) throws -> LockMode {
        guard let mode = LockMode(text) else {
            throw ValidationError("unknown mode '\(text)'; use exclusive, shared, update or permit:N")
        }
        return mode
    }

    /// Rejects options that cannot be combined.
    package func validate() throws {
        if self.shared, let mode = self.chosenMode, mode != .shared {
            throw ValidationError("--shared cannot be combined with --mode \(mode)")
        }
        if self.exclusive, self.mode != .exclusive {
            throw ValidationError("--exclusive cannot be combined with the mode \(self.mode)")
        }
        if self.chosenWait != nil, self.timeout != nil { throw ValidationError("--wait cannot be combined with -w") }
    }

    /// How long to wait for a store that does not answer: not longer than for the lock itself.
    package var outageLimit: Duration { min(.seconds(5), max(.seconds(1), self.wait ?? .seconds(5))) }

    /// Explains why the lock was not acquired.
    ///
    /// - Parameters:
    ///   - resources: The requested locks.
    ///   - error: The error of the service.
    ///   - service: The service, which knows whether a lock delay blocks the lock.
    /// - Returns: The message and the exit code.
    package func notAcquired(
        _ resources: [Resource],
        error: LockError,
        on service: LockService
    ) async -> CommandFailure {
        guard !self.quiet else { return CommandFailure(ExitStatus.notAcquired) }
        let name = resources.map { TerminalText.escaped($0.name) }.joined(separator: "' and '")
        let waited = (self.wait ?? .zero) > .zero ? " within \(DurationText.short(self.wait ?? .zero))" : ""
        let holders = error.blockers.map(Self.describe).joined(separator: ", ")
        var who = holders.isEmpty ? "" : ": held by \(holders)"
        if holders.isEmpty {
            for resource in resources {
                guard let lockDelay = try? await service.status(of: resource).restingFor else { continue }
                let left = DurationText.short(lockDelay)
                who = ": its last holder vanished, and its lock delay blocks it for another \(left)"
            }
        }
        let hint = (self.wait ?? .zero) > .zero ? "`holdfast show` lists the waiters" : "use --wait DURATION to wait"
        return CommandFailure(
            ExitStatus.notAcquired,
            message: "'\(name)' \(resources.count > 1 ? "were" : "was") not acquired\(waited)\(who) (\(hint))"
        )
    }

    private static func describe(_ holder: Holder) -> String {
        var text = TerminalText.escaped(holder.name)
        if let heldFor = holder.heldFor { text += " for \(DurationText.short(heldFor))" }
        if let remaining = holder.remaining, holder.owner == nil || holder.note == nil {
            text += ", lease ends in \(DurationText.short(remaining))"
        }
        return text
    }
}
