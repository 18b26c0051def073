// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
package import Holdfast
package import HoldfastConsole
package import HoldfastCore
import HoldfastKit
import HoldfastSystem

/// The options that select the store.
package struct StoreOptions: StoreSource {
    /// The versions of the libraries that the stores use.
    package static var libraries: [(name: String, version: String)] { StoreFactory.libraries }

    /// The store's URL.
    @Option(
        name: .long,
        help: ArgumentHelp(
            "The URL of the store; `holdfast --help` lists the forms (default: $HOLDFAST_STORE, or your SQLite file on this machine if it exists). `ps` shows this option: if the URL contains a password, use $HOLDFAST_STORE or --store-file.",
            valueName: "url"
        )
    )
    package var store: String?

    /// A file with the store's URL.
    @Option(
        name: .long,
        help: ArgumentHelp(
            "A file that contains the URL and that only you can read, or <(COMMAND).",
            valueName: "file"
        ),
        completion: .file()
    )
    package var storeFile: String?

    /// The URL of another store for shared caches.
    @Option(
        name: .long,
        help: ArgumentHelp(
            "The URL of the shared caches and the reports of processes, or `none` (default: the store of the locks; without --store, $HOLDFAST_CACHES_STORE or that line of --store-file).",
            valueName: "url"
        )
    )
    package var cachesStore: String?

    /// Creates the options for the argument parser.
    package init() {}

    /// The URL from the options or the environment, or the default.
    ///
    /// - Throws: ``CommandFailure`` when it cannot be read or understood.
    package func url(environment: Environment = .process) throws -> StoreURL {
        guard self.store == nil || self.storeFile == nil else {
            throw CommandFailure(
                ExitStatus.configuration,
                message: "--store and --store-file cannot be combined; use one of them"
            )
        }
        do {
            if let store = self.store { return try StoreURL(store) }
            if let file = self.storeFile { return try StoreURL(try SecretFile.url(of: file)) }
            if let store = environment["HOLDFAST_STORE"] {
                // A variable that was not filled in was probably meant to name a server. The SQLite file would not
                // exclude the processes that use the server.
                guard !URLText.trimmed(store).isEmpty else {
                    throw CommandFailure(
                        ExitStatus.configuration,
                        message: "HOLDFAST_STORE is empty; set it to a URL, or to sqlite: for your own file"
                    )
                }
                return try StoreURL(store)
            }
        } catch let problem as StoreURL.Problem {
            throw CommandFailure(ExitStatus.configuration, message: problem.description)
        }
        return .sqlite(path: nil)
    }

    /// Rejects `memory:`, for commands whose lock must outlive this process.
    ///
    /// - Throws: ``CommandFailure``.
    package func refuseMemory() throws {
        guard try self.url() == .memory else { return }
        throw CommandFailure(
            ExitStatus.configuration,
            message: "a lock in memory: ends with this command; use another --store"
        )
    }

    /// Rejects stores whose locks end with this process, for commands that pass a lock on.
    ///
    /// - Throws: ``CommandFailure``.
    package func refuseSessions() throws {
        guard case .zookeeper = try self.url() else { return }
        throw CommandFailure(
            ExitStatus.configuration,
            message:
                "a lock in ZooKeeper ends with the process that acquired it, here this command; use `holdfast run` instead"
        )
    }

    /// Opens the store.
    package func open() throws -> any LockStore { try StoreFactory.make(self.urlForLocks()) }

    /// The store's name for output, without secrets.
    package func name() throws -> String { TerminalText.escaped(StoreFactory.name(of: try self.url())) }

    /// Runs a lock service while the work asks it something.
    ///
    /// Where there is no lock file yet, none is made: no locks are held.
    package func withExistingStore<Result: Sendable>(
        waitsOnlyForStore: Bool,
        _ work: @escaping @Sendable (LockService, any LockStore) async throws -> Result
    ) async throws -> Result {
        let url = try self.url()
        guard let path = StoreFactory.missingFile(of: url) else {
            return try await waitsOnlyForStore ? self.asking(work) : self.withService(work)
        }
        let remedy = self.lacksStore ? "name a store with --store or $HOLDFAST_STORE" : "the first lock makes it"
        Output.note("there is no lock file at \(TerminalText.escaped(path)); \(remedy)")
        let store = MemoryStore()
        return try await withLockService(store: store) { try await work($0, store) }
    }

    /// Runs a lock service for work that waits only for the store, and says so if that takes long.
    package func asking<Result: Sendable>(
        _ work: @escaping @Sendable (LockService, any LockStore) async throws -> Result
    ) async throws -> Result {
        try await WaitNotice(store: try self.name()).awaitingStore { try await self.withService(work) }
    }

    /// Runs a lock service on the store while the work runs.
    package func withService<Result: Sendable>(
        configuration: LockServiceConfiguration = LockServiceConfiguration(),
        observer: (any LockObserver)? = nil,
        _ work: @escaping @Sendable (LockService, any LockStore) async throws -> Result
    ) async throws -> Result {
        let store = try self.open()
        return try await withLockService(store: store, configuration: configuration, observer: observer) {
            try await work($0, store)
        }
    }
}
