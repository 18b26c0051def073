// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import Holdfast
import HoldfastConsole
import HoldfastCore
import HoldfastSystem
import HoldfastViews

/// `holdfast acquire`.
package struct AcquireCommand: AsyncParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "acquire",
        abstract: "Acquire a lock that a script renews and releases itself.",
        discussion: """
            Examples:
              grant=$(mktemp)
              holdfast acquire nightly --lease 5m --grant "$grant" || exit
              holdfast renew --grant "$grant" || exit
              holdfast release --grant "$grant"

            Prints the grant, a line of JSON that `renew` and `release` need, or writes it to a file that only you can \
            read. Keep the grant secret: anyone who has it can release the lock. Give each run of a script a file of \
            its own. A file whose grant is still held is not replaced.

            The lock ends with its lease unless you renew it. Use `holdfast run` where you can: it renews the lock, \
            and stops the command if the lock is lost.

            Exits with 75 if the lock was not acquired in time, with 77 after a deadlock inside `holdfast run`, and with \
            78 if the grant file cannot be used.
            """
    )

    @Argument(help: LockArguments.nameHelp) var name: String
    @OptionGroup var lock: LockArguments
    @OptionGroup var storage: StoreOptions
    @Option(
        name: .long,
        help: ArgumentHelp("Write the grant to this file, or to stdout if it is -.", valueName: "file"),
        completion: .file()
    )
    var grant = "-"

    /// Creates the command for the argument parser.
    package init() {}

    /// Acquires the lock, and prints its grant.
    package func run() async throws {
        let resource = try Resource(shown: self.name)
        try self.storage.refuseMemory()
        try self.storage.refuseSessions()
        do {
            try await self.acquire(resource, as: Inheritance.read(label: self.lock.label))
        } catch is OuterRun.Ended {
            try await self.acquire(resource, as: nil)
        }
    }

    private func acquire(_ resource: Resource, as inherited: InheritedOwner?) async throws {
        let (lock, store, inbox) = (self.lock, try self.storage.name(), SignalInbox())
        let file = self.grant == "-" ? nil : GrantFile(self.grant, store: store)
        var configuration = LockServiceConfiguration()
        configuration.outageTimeout = lock.outageLimit
        configuration.shortestRequest = LockArguments.shortestRequest
        configuration.inherited = inherited
        try await self.storage.withService(configuration: configuration) { service, _ in
            let lease = try await WaitNotice(store: store, isQuiet: lock.quiet).awaiting([resource], on: service) {
                try await self.wait(for: resource, on: service, inbox: inbox) {
                    try await file?.checkUsable(for: resource, on: service)
                    try await Self.refuseOwnLock(resource, mode: lock.mode, of: inherited, on: service)
                }
            }
            do {
                if let file {
                    try await file.write(lease.grant.detached, on: service)
                } else {
                    try Output.text(try GrantSource.encode(lease.grant.detached))
                }
                _ = try await lease.detach()
            } catch {
                _ = await lease.release()
                await file?.remove(lease.grant)
                throw error
            }
        }
    }

    /// Refuses to wait for the `holdfast run` that waits for this command.
    private static func refuseOwnLock(
        _ resource: Resource,
        mode: LockMode,
        of inherited: InheritedOwner?,
        on service: LockService
    ) async throws {
        // If the store does not answer now, deadlock detection finds the cycle later.
        guard let outer = try? await inherited?.outerHolder(of: resource, on: service),
            !mode.isCompatible(with: [outer.mode])
        else { return }
        try await OuterRun.checkRunning(outer, of: resource, on: service)
        throw LockError(
            .deadlock,
            "deadlock: the outer `holdfast run` holds '\(resource)' until this command ends; a nested `holdfast run` "
                + "can enter that lock, `holdfast acquire` cannot"
        )
    }

    private func wait(
        for resource: Resource,
        on service: LockService,
        inbox: SignalInbox,
        after check: @escaping @Sendable () async throws -> Void
    ) async throws -> Lease {
        let lock = self.lock
        do {
            let lease = try await inbox.cancelling {
                try await check()
                return try await service.acquire(resource, mode: lock.mode, options: lock.options())
            }
            guard let signal = inbox.received else { return lease }
            _ = await lease.release()
            throw CommandFailure(signal: signal)
        } catch is CancellationError {
            throw CommandFailure(signal: inbox.received ?? SIGINT)
        } catch let error as LockError where error.code == .timeout {
            throw await lock.notAcquired([resource], error: error, on: service)
        }
    }
}

/// `holdfast renew`.
package struct RenewCommand: AsyncParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "renew",
        abstract: "Renew a lock that `holdfast acquire` acquired.",
        discussion: """
            Example:
              holdfast renew --grant "$grant" || exit

            Renew the lock after a third of its lease. If somebody has asked for the lock with `holdfast revoke`, a \
            message on stderr says so.

            Exits with 76 if the lock is not held any more: stop the work.
            """
    )

    @OptionGroup var source: GrantSource
    @OptionGroup var storage: StoreOptions

    /// Creates the command for the argument parser.
    package init() {}

    /// Renews the lock.
    package func run() async throws {
        let grant = try self.source.read()
        let (renewed, isWanted) = try await self.storage.asking { service, _ in
            let lease: Lease
            do {
                lease = try await service.resumeForRenewal(grant)
            } catch let error as LockError where error.code == .lost {
                throw CommandFailure(
                    ExitStatus.lost,
                    message:
                        "\(try self.storage.name()) does not hold this lock any more; stop what you do (or the store is another)"
                )
            }
            let isWanted = lease.isRevokeRequested
            return (try await lease.detach(), isWanted)
        }
        if isWanted {
            let name = TerminalText.escaped(grant.resource.name)
            Output.note("renewed '\(name)', but somebody has asked for it: release it soon with `holdfast release`")
        }
        // Renewal changes only the end in the grant, so the old text stays valid, for example in a pipe.
        guard let file = self.source.file else { return }
        do {
            try await GrantFile(file, store: try self.storage.name()).update(renewed)
        } catch let failure as CommandFailure {
            Output.note("renewed the lock, but its file keeps the old end: \(failure.message ?? "")")
        }
    }
}

/// `holdfast release`.
package struct ReleaseCommand: AsyncParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "release",
        abstract: "Release a lock that `holdfast acquire` acquired.",
        discussion: """
            Examples:
              holdfast release --grant "$grant"
              holdfast release --grant - < "$grant"

            Removes the grant file when the lock is released.

            Exits with 76 if the store does not hold the lock for this grant any more.
            """
    )

    @OptionGroup var source: GrantSource
    @OptionGroup var storage: StoreOptions

    /// Creates the command for the argument parser.
    package init() {}

    /// Releases the lock.
    package func run() async throws {
        let grant = try self.source.read()
        let reply = try await self.storage.asking { _, store in try await store.release(grant.key) }
        switch reply {
        case .released:
            if let file = self.source.file { await GrantFile(file, store: try self.storage.name()).remove(grant) }
        case .alreadyLost:
            let storeName = StoreFactory.name(of: try self.storage.url())
            throw CommandFailure(
                ExitStatus.lost,
                message: "\(storeName) does not hold this lock any more, so another process may have acquired it; "
                    + "or the lock was acquired in another store"
            )
        case .unknown:
            throw CommandFailure(
                ExitStatus.unavailable,
                message: "the store did not confirm the release; the lock ends with its lease"
            )
        }
    }
}
