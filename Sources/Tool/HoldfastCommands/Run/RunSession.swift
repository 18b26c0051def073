// SPDX-License-Identifier: Apache-2.0

package import Holdfast
package import HoldfastConsole
import HoldfastCore
import HoldfastSystem
import Synchronization

/// One `holdfast run`: waits for the lock, runs the command and releases the lock.
package struct RunSession: Sendable {
    private let options: GuardOptions
    private let request: LockOptions
    private let resources: [Resource]
    private let margins: KillMargins
    private let inherited: InheritedOwner?
    private let notice: WaitNotice
    private let pause = PauseFlag()

    private var lock: LockArguments { self.options.lock }

    /// The time between TERM and KILL if another process can already hold the lock.
    private static let graceAfterLoss: Int64 = 100_000_000

    /// The result of a run.
    package struct Outcome: Sendable {
        /// The exit code.
        package let status: Int32
        /// The signal that ended the command, or that arrived before it started.
        package let signal: Int32?
        /// Whether the command was stopped because the lock was lost or reached its limit.
        package let isLost: Bool
        /// Whether holdfast itself received a signal to end.
        package let isInterrupted: Bool

        /// The command ended while the lock was held.
        fileprivate static func ended(_ end: GuardedChild.End, isInterrupted: Bool) -> Outcome {
            Outcome(status: end.status, signal: end.signal, isLost: false, isInterrupted: isInterrupted)
        }

        /// A signal arrived before the command started.
        fileprivate static func interrupted(by signal: Int32) -> Outcome {
            Outcome(status: ExitStatus.signalled(signal), signal: signal, isLost: false, isInterrupted: true)
        }

        /// The exit code or signal with which the program ends.
        package var failure: CommandFailure {
            self.signal.map { CommandFailure(signal: $0) } ?? CommandFailure(self.status)
        }
    }

    /// The locks under which the command runs.
    private struct Holds: Sendable {
        /// The locks that this process has acquired.
        let leases: [Lease]
        /// The locks of outer commands that it has entered.
        let outer: [OuterRun]
    }

    /// A command that has started.
    private struct Running: Sendable {
        let child: GuardedChild
        let holds: Holds
        let nested: NestedRuns?
        /// When the command is killed because of `--at-most`, if it has no lease of its own that enforces the limit.
        let limitKill: Int64
    }

    /// The reason why a command was stopped.
    private enum Stop {
        case lost
        case limit
    }

    init(options: GuardOptions, resources: [Resource], inherited: InheritedOwner?, isStandby: Bool = false) throws {
        var request = options.request
        request.isStandby = isStandby
        self.request = request
        self.options = options
        self.resources = resources
        self.margins = try options.margins
        self.inherited = inherited
        self.notice = WaitNotice(store: try options.storage.name(), isQuiet: options.lock.quiet)
    }

    /// Acquires the locks and runs the command.
    ///
    /// - Parameter service: The lock service, which is running.
    /// - Returns: The result.
    /// - Throws: ``CommandFailure``, `LockError` or `OuterRun.Ended` if the command was not started.
    package func run(on service: LockService) async throws -> Outcome {
        try self.margins.check(service.capabilities)
        let inbox = SignalInbox()
        let holds: Holds
        do {
            holds = try await inbox.cancelling { try await self.obtain(on: service) }
        } catch is CancellationError {
            throw CommandFailure(signal: inbox.received ?? SIGINT)
        }
        self.notice.reset()
        defer { for outer in holds.outer { outer.leave() } }
        if let signal = inbox.received {
            _ = await Self.release(holds.leases)
            return .interrupted(by: signal)
        }
        do {
            return try await self.runCommand(under: holds, on: service, interruptedBy: inbox)
        } catch {
            _ = await Self.release(holds.leases)
            throw error
        }
    }

    /// Acquires the locks that no outer command holds, and then enters the others.
    private func obtain(on service: LockService) async throws -> Holds {
        let held = try await self.outerHolders(on: service)
        let leases = try await self.acquire(self.resources.filter { held[$0] == nil }, on: service)
        do {
            var outer: [OuterRun] = []
            for resource in self.resources {
                guard let holder = held[resource] else { continue }
                let entered = try await self.notice.awaiting([resource], on: service) {
                    try await OuterRun(holder, of: resource, on: service)
                }
                outer.append(entered)
            }
            return Holds(leases: leases, outer: outer)
        } catch {
            _ = await Self.release(leases)
            throw error
        }
    }

    /// The holders of those locks that an outer `holdfast run` of the same owner already holds.
    private func outerHolders(on service: LockService) async throws -> [Resource: Holder] {
        guard let inherited = self.inherited, !self.lock.mode.isPermit else { return [:] }
        var outer: [Resource: Holder] = [:]
        for resource in self.resources {
            let own = try await self.notice.awaitingStore {
                try await self.outlastingOutage { try await inherited.outerHolder(of: resource, on: service) }
            }
            guard let own else { continue }
            guard own.mode.covers(self.lock.mode) else {
                try await OuterRun.checkRunning(own, of: resource, on: service)
                throw LockError(
                    .deadlock,
                    "the outer `holdfast run` holds '\(resource)' as \(own.mode), so this command can never get it as "
                        + "\(self.lock.mode); use --mode \(self.lock.mode) for the outer command"
                )
            }
            outer[resource] = own
        }
        return outer
    }

    /// Repeats a call while the store is unavailable, for as long as a request for a lock would.
    private func outlastingOutage<Result>(_ call: () async throws -> Result) async throws -> Result {
        let end = ContinuousClock.now + self.lock.outageLimit
        return try await RetrySchedule(base: .milliseconds(100), cap: .milliseconds(100)).retrying(
            while: { ($0 as? LockError)?.isPassing == true && .now < end },
            sleep: { try await Task.sleep(for: $0) },
            call
        )
    }

    private func acquire(_ wanted: [Resource], on service: LockService) async throws -> [Lease] {
        guard let first = wanted.first else { return [] }
        let (mode, options) = (self.lock.mode, self.request)
        do {
            return try await self.notice.awaiting(wanted, on: service) {
                guard wanted.count == 1 else {
                    return try await service.acquireAll(wanted, mode: mode, options: options).leases
                }
                return [try await service.acquire(first, mode: mode, options: options)]
            }
        } catch let error as LockError where error.code == .timeout {
            throw await self.lock.notAcquired(wanted, error: error, on: service)
        }
    }

    private func runCommand(
        under holds: Holds,
        on service: LockService,
        interruptedBy inbox: SignalInbox
    ) async throws -> Outcome {
        let (start, leases) = (ContinuousClock.now, holds.leases)
        let interrupted = Atomic(false)
        let target = SignalTarget()
        SignalRelay.shared.handle { signal in
            if SignalRelay.isTerminating(signal) { interrupted.store(true, ordering: .relaxed) }
            target.signal(signal)
        }
        let nested = leases.first.map { NestedRuns(of: $0.owner, killAt: self.killTime(of: leases)) }
        // The grant of `--at-least` outlasts the command, so the socket refuses nested commands until this process ends.
        defer { if self.options.atLeast == nil { nested?.close() } }
        let limit = leases.isEmpty ? self.options.atMost.map { min($0, Limits.maximumWait) } : nil
        let limitKill = limit.map { BootTime.now + ($0 + self.margins.grace).nanoseconds } ?? .max
        let child = try GuardedChild(
            self.options.command,
            environment: self.environment(under: holds),
            joinsJob: true,
            deadline: min(self.killTime(under: holds), limitKill),
            onRefusal: Self.noteRefusal
        )
        target.start(child)
        SignalRelay.shared.beforeStop {
            self.pause.begin()
            if !leases.isEmpty { self.noteStop(of: leases) }
        }
        defer { SignalRelay.shared.beforeStop(nil) }
        if let signal = inbox.received { child.pass(signal) }  // arrived between the two handlers
        let running = Running(child: child, holds: holds, nested: nested, limitKill: limitKill)
        let (end, stop) = await withTaskCancellationHandler {
            await self.watch(running, limit: limit, on: service)
        } onCancel: {
            // The service has stopped, so the leases are not renewed any more.
            child.stop(killAt: BootTime.now + Self.graceAfterLoss)
        }
        let stopped = stop ?? self.explainKill(of: running)
        await nested?.stop()
        let atLeast = self.options.atLeast ?? .zero
        let rest = stopped == nil && end.isStarted ? atLeast - start.duration(to: .now) : .zero
        if rest > .zero, !holds.outer.isEmpty {
            Output.note("--at-least cannot keep a lock of the outer `holdfast run`; give the option to that command")
        }
        let replies =
            rest > .zero && !leases.isEmpty
            ? await self.release(leases, after: rest, on: service) : await Self.release(leases)
        return self.conclude(
            end,
            stop: stopped,
            replies: replies,
            isInterrupted: interrupted.load(ordering: .relaxed) || inbox.received != nil
        )
    }

    private func environment(under holds: Holds) -> [CText] {
        guard holds.leases.isEmpty, let outer = holds.outer.first else {
            return ChildEnvironment.variables(for: holds.leases, besides: self.inherited)
        }
        return ChildEnvironment.variables(for: outer.holder, of: outer.resource)
    }

    private static func release(_ leases: [Lease]) async -> [ReleaseReply] {
        var replies: [ReleaseReply] = []
        for lease in leases { replies.append(await lease.release()) }
        return replies
    }

    /// Keeps the locks of a short command for the rest of `--at-least`.
    ///
    /// The store does that alone, unless its locks end with their process: then this one waits, until a signal ends it.
    private func release(
        _ leases: [Lease],
        after rest: Duration,
        on service: LockService
    ) async -> [ReleaseReply] {
        guard service.capabilities.sessionLease == nil else {
            Output.note("keeping '\(self.shownName)' for another \(DurationText.short(rest)), as --at-least says")
            try? await SignalInbox().cancelling { try await Task.sleep(for: rest) }
            return await Self.release(leases)
        }
        var replies: [ReleaseReply] = []
        for lease in leases {
            do {
                try await lease.release(after: rest)
                replies.append(.released)
            } catch let error as LockError where error.code == .lost {
                replies.append(.alreadyLost)
            } catch {
                Output.note(
                    "'\(TerminalText.escaped(lease.resource.name))' may end before --at-least is over: \(error)"
                )
                replies.append(await lease.release())
            }
        }
        return replies
    }

    /// Waits for the child, and reacts to the events of its locks and to a limit that no lease enforces.
    private func watch(
        _ running: Running,
        limit: Duration?,
        on service: LockService
    ) async -> (GuardedChild.End, Stop?) {
        let streams = running.holds.leases.map { ($0, $0.events) }
        return await withTaskGroup(of: Stop?.self) { group in
            for (lease, events) in streams {
                group.addTask {
                    for await event in events {
                        if let stop = self.tell(running, about: event, of: lease) { return stop }
                    }
                    return nil
                }
            }
            for outer in running.holds.outer { group.addTask { await self.follow(outer, for: running, on: service) } }
            if let limit {
                group.addTask {
                    guard (try? await Task.sleep(for: limit)) != nil else { return nil }
                    running.child.stop(killAt: min(running.limitKill, self.killTime(under: running.holds)))
                    return self.noteLimit()
                }
            }
            let end = await running.child.end()
            group.cancelAll()
            let stop = await group.reduce(nil) { $0 ?? $1 }
            return (end, stop)
        }
    }

    /// Stops the command when the hold of an outer command ends.
    private func follow(_ outer: OuterRun, for running: Running, on service: LockService) async -> Stop? {
        guard let end = await outer.end(on: service, onChange: { self.moveDeadline(of: running) }) else { return nil }
        running.child.stop(killAt: min(end, running.limitKill, self.killTime(under: running.holds)))
        let name = TerminalText.escaped(outer.resource.name)
        Output.note("lost '\(name)' (the outer `holdfast run` that held it has ended); stopping the command")
        return .lost
    }

    private func tell(_ running: Running, about event: LeaseEvent, of lease: Lease) -> Stop? {
        let name = TerminalText.escaped(lease.resource.name)
        switch event {
        case .renewed:
            self.pause.end()
            self.moveDeadline(of: running)
            running.nested?.setDeadline(self.killTime(of: running.holds.leases))
        case .jeopardy(let deadline):
            let left = DurationText.short(ContinuousClock.now.duration(to: deadline))
            Output.note("the store does not answer; '\(name)' is lost in \(left) unless it answers")
        case .revokeRequested:
            running.child.signal(SIGTERM)
            running.child.signal(SIGCONT)
            Output.note("asked to release '\(name)'; sent TERM to the command")
        case .lost(let reason):
            guard lease.problem?.exceededHoldLimit == nil else {
                // All leases reach the limit together, and the command gets one TERM.
                guard lease === running.holds.leases.first else { return nil }
                self.stop(running, because: reason)
                return self.noteLimit()
            }
            Output.note("lost '\(name)' (\(self.reason(reason, of: lease))); stopping the command")
            self.stop(running, because: reason)
            return .lost
        case .acquired, .converted, .released: break
        }
        return nil
    }

    private func stop(_ running: Running, because reason: LossReason) {
        switch reason {
        case .deadline:
            // The guard sends KILL at its deadline, the kill margin before the end of the lease.
            running.child.signal(SIGTERM)
            running.child.signal(SIGCONT)
        case .expired, .forced, .stopped:
            running.child.stop(killAt: BootTime.now + Self.graceAfterLoss)
            running.nested?.setDeadline(BootTime.now + Self.graceAfterLoss)
        }
    }

    private func noteLimit() -> Stop {
        let limit = DurationText.short(self.options.atMost ?? .zero)
        Output.note("'\(self.shownName)' was held for \(limit), the limit of --at-most; stopping the command")
        return .limit
    }

    private func moveDeadline(of running: Running) {
        running.child.setDeadline(min(self.killTime(under: running.holds), running.limitKill))
    }

    /// The time at which the command must be killed because of its own locks or those of an outer command.
    private func killTime(under holds: Holds) -> Int64 {
        holds.outer.map(\.killAt).reduce(self.killTime(of: holds.leases), min)
    }

    /// The time at which the command must be killed: the kill margin before the first lease ends.
    private func killTime(of leases: [Lease]) -> Int64 {
        leases.map { BootTime.of($0.validUntil) - self.margins.killMargin(of: $0.grant.lease).nanoseconds }.min()
            ?? .max
    }

    private var shownName: String {
        self.resources.map { TerminalText.escaped($0.name) }.joined(separator: "' and '")
    }

    /// Says why the guard has killed the command, if it did so before holdfast knew of a reason.
    private func explainKill(of running: Running) -> Stop? {
        guard running.child.wasKilledAtDeadline else { return nil }
        let now = BootTime.now
        if now >= running.limitKill || running.holds.leases.contains(where: { $0.problem?.exceededHoldLimit != nil }) {
            return self.noteLimit()
        }
        let own = self.pause.isOpen ? "holdfast was stopped and" : "holdfast"
        let cause = running.holds.outer.contains { $0.killAt <= now } ? "the outer `holdfast run`" : own
        Output.note("\(cause) could not renew '\(self.shownName)' before its lease ended; the command was killed")
        return .lost
    }

    private func conclude(
        _ end: GuardedChild.End,
        stop: Stop?,
        replies: [ReleaseReply],
        isInterrupted: Bool
    ) -> Outcome {
        let status = stop == .limit ? ExitStatus.timeLimit : ExitStatus.lost
        let lost = Outcome(status: status, signal: nil, isLost: true, isInterrupted: isInterrupted)
        if stop != nil { return lost }
        if replies.contains(.alreadyLost) {
            Output.note(
                "'\(self.shownName)' was lost before the command ended; another process may have held it at the same time"
            )
            return lost
        }
        if replies.contains(.unknown) {
            Output.note("the store did not confirm the release of '\(self.shownName)'; the lock ends with its lease")
        }
        self.explain(end)
        return .ended(end, isInterrupted: isInterrupted)
    }

    private func explain(_ end: GuardedChild.End) {
        guard case .notStarted(let number) = end, let command = self.options.command.first else { return }
        Output.note(StartProblem(of: command, error: number).text)
    }

    /// Warns before the whole job is stopped, because the lock is not renewed then.
    private func noteStop(of leases: [Lease]) {
        let left = DurationText.short(.nanoseconds(self.killTime(of: leases) - BootTime.now))
        Output.note("stopped; continue within \(left), or '\(self.shownName)' is lost and the command is killed")
    }

    /// Reports a process of the command that holdfast cannot stop.
    private static func noteRefusal(of process: Int32) {
        Output.note(
            "process \(process) of the command runs as another user, so holdfast cannot stop it: it continues even if "
                + "the lock is lost (to end it: sudo kill \(process))"
        )
    }

    private func reason(_ loss: LossReason, of lease: Lease) -> String {
        let error = (lease.problem?.underlying as? LockError).map {
            "; last error: \(TerminalText.escaped($0.message))"
        }
        return switch loss {
        case .deadline where self.pause.isOpen, .expired where self.pause.isOpen:
            "holdfast was stopped for longer than the lease"
        case .deadline: "no renewal was confirmed in time\(error ?? "")"
        case .expired: "the store does not hold it any more"
        case .forced: "an operator took it away"
        case .stopped: "the lock service stopped"
        }
    }
}

extension Lease {
    /// The reason why the lock can no longer be relied on, if there is one.
    fileprivate var problem: LockError? {
        do {
            try self.checkValid()
            return nil
        } catch {
            return error
        }
    }
}
