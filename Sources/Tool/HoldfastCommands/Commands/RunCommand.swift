// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import Holdfast
import HoldfastConsole
import HoldfastCore
import HoldfastSystem
import HoldfastViews

/// `holdfast run`.
package struct RunCommand: AsyncParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "run",
        abstract: "Run a command while holding a lock.",
        usage: "holdfast run <name> ... [<options>] -- <command> ...",
        discussion: """
            Examples:
              holdfast run nightly -- ./job.sh
              holdfast run --wait 0 nightly -- ./job.sh || echo "still running"
              holdfast run --wait 0 -E 0 nightly -- ./job.sh     # in cron: skip, no error
              holdfast run --wait 0 -E 0 --at-least 5m nightly -- ./job.sh
              holdfast run --at-most 1h nightly -- ./job.sh      # stop a job that hangs
              holdfast run -n nightly -c './export | gzip > out.gz'     # as with flock
              holdfast run --shared --wait 10s data -- ./report.sh
              holdfast run --mode permit:4 uploads -- ./upload.sh
              holdfast run accounts/1 accounts/2 -- ./transfer.sh

            Waits for the lock, runs the command, renews the lock while the command runs, and then releases it. \
            Several locks are acquired together or not at all.

            If the lease cannot be renewed, the command gets TERM and then KILL before another process can get the \
            lock. This also happens if holdfast itself is killed. Daemons, and processes that run as another user, are \
            not stopped. Other processes that the command leaves running are ended before the lock is released.

            Environment of the command:
              HOLDFAST_RESOURCE        the name of the lock; with several locks, the first
              HOLDFAST_FENCING_TOKEN   its fencing token; pass it to what the command
                                       writes to
              HOLDFAST_FENCING_TOKENS  a line "TOKEN NAME" for each lock
              HOLDFAST_VALID_UNTIL     when the lease ends, in seconds on the clock of
                                       /proc/uptime

            A nested `holdfast run` can enter the locks that the outer command holds. If it still runs when the outer \
            command ends, it is stopped and exits with 76.

            The exit code is that of the command, or:
              64     wrong arguments
              69     the store is not available
              75     the lock was not acquired in time (see -E)
              76     the lock was lost, and the command was stopped
              77     a deadlock (see -E)
              78     a wrong setting
              124    the command was stopped because of --at-most
              126    the command cannot be run
              127    the command was not found
              128+n  signal n ended the command, or holdfast while it waited
            """
    )

    @OptionGroup var options: GuardOptions

    /// Creates the command for the argument parser.
    package init() {}

    /// Runs the command under the lock, and exits with its exit code.
    package func run() async throws {
        throw try await self.options.run { try await $0.run(on: $1) }.failure
    }
}

/// `holdfast elect`.
package struct ElectCommand: AsyncParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "elect",
        abstract: "Run a command while this process is the leader.",
        usage: "holdfast elect <name> [<options>] -- <command> ...",
        discussion: """
            Examples:
              holdfast elect scheduler -- ./scheduler
              holdfast elect scheduler --lease 5s -- ./scheduler

            Of all processes that use the same name, one is the leader and runs its command. The others wait. If the \
            leader may lose the lock, its command is stopped before another process becomes the leader, and `elect` \
            waits for the lock again. It exits when the command ends by itself or a signal ends it.

            If the store stops answering for more than 5 s, or is read-only or full, `elect` tries again every second. With --wait, or if the \
            store does not answer at the start, it exits with 69.

            Exit codes: see `holdfast run --help`.
            """
    )

    @OptionGroup var options: GuardOptions

    /// Creates the command for the argument parser.
    package init() {}

    /// Rejects options of `run` that mean nothing here.
    package func validate() throws {
        guard self.options.atLeast == nil else {
            throw ValidationError(
                "--at-least is for `holdfast run`; a leader keeps the lock as long as its command runs"
            )
        }
    }

    /// Runs the command whenever this process is the leader, until the command ends by itself.
    package func run() async throws {
        let waitsForever = self.options.lock.wait == nil
        let name = self.options.names.first
        let notice = WaitNotice(store: try self.options.storage.name(), isQuiet: self.options.lock.quiet)
        let outcome = try await self.options.run(asStandby: true) { session, service in
            // A store that has never answered is probably a wrong address, which is reported at once.
            var isKnown = try await Self.unlessInterrupted {
                await notice.awaitingStore { await Self.answers(service, lock: name) }
            }
            var isOut = false
            let election = BackgroundWork(electionOf: try Resource(shown: name ?? ""), on: service)
            while true {
                do {
                    let outcome = try await election.requestingLock { try await session.run(on: service) }
                    guard outcome.isLost, !outcome.isInterrupted else { return outcome }
                    Output.note("not the leader any more; waiting for the lock again")
                    (isKnown, isOut) = (true, false)
                    election.skipStart()
                } catch let error as LockError where election.waitsOut(error) && isKnown && waitsForever {
                    if !isOut { Output.note("\(error.message); trying again until it answers") }
                    isOut = true
                    try await Self.unlessInterrupted { try await Task.sleep(for: Self.pause) }
                }
            }
        }
        throw outcome.failure
    }

    /// The pause between attempts to reach a store that does not answer.
    ///
    /// Each attempt takes some seconds itself.
    private static let pause: Duration = .seconds(1)

    private static func answers(_ service: LockService, lock name: String?) async -> Bool {
        guard let name, let resource = try? Resource(shown: name) else { return false }
        return (try? await service.holders(of: resource)) != nil
    }

    /// Runs work that a signal cancels, and then ends the command with this signal.
    private static func unlessInterrupted<Result: Sendable>(
        _ work: @escaping @Sendable () async throws -> Result
    ) async throws -> Result {
        let inbox = SignalInbox()
        do {
            return try await inbox.cancelling(work)
        } catch is CancellationError {
            throw CommandFailure(signal: inbox.received ?? SIGINT)
        }
    }
}
