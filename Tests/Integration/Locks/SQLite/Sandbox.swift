// SPDX-License-Identifier: Apache-2.0

import Foundation
import GRDB
import HoldfastCore
import HoldfastSQLiteLocks
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting

/// A directory of its own for one test, removed at its end.
final class Sandbox: Sendable {
    let directory: String

    init() throws { self.directory = try TemporaryDirectory.make(prefix: "holdfast-sqlite-") }

    deinit { TemporaryDirectory.remove(self.directory) }

    var file: String { self.directory + "/locks.db" }

    func store() -> SQLiteLockStore { SQLiteLockStore(path: self.file) }

    /// Changes the file behind the store's back.
    @discardableResult
    func sql(_ text: String) throws -> [Row] {
        var configuration = Configuration()
        // A store that was left a moment ago may still be closing the file.
        configuration.busyMode = .timeout(5)
        let queue = try DatabaseQueue(path: self.file, configuration: configuration)
        return try queue.writeWithoutTransaction { try Row.fetchAll($0, sql: text) }
    }
}

/// A request whose times are long enough for a machine that is busy with other tests.
func request(
    _ resource: Resource,
    mode: LockMode = .exclusive,
    lease: Duration = .seconds(600),
    contention: LockRequest.Contention = .queue,
    waitLimit: Duration? = nil,
    claimTimeout: Duration = .seconds(300),
    lockDelay: Duration = .zero,
    priority: Int = 0
) -> LockRequest {
    Make.request(
        resource,
        mode: mode,
        lease: lease,
        contention: contention,
        claimTimeout: claimTimeout,
        waitLimit: waitLimit,
        lockDelay: lockDelay,
        priority: priority
    )
}

/// A process that does nothing until it is killed.
final class Sleeper: Sendable {
    private let process: Process

    init() throws {
        let process = Process()
        process.executableURL = URL(fileURLWithPath: "/bin/sleep")
        process.arguments = ["600"]
        try process.run()
        self.process = process
    }

    deinit { self.signal(SIGKILL) }

    var pid: Int32 { self.process.processIdentifier }

    var started: Int64 { ProcessStatus(of: self.pid)?.started ?? 0 }

    /// Sends a signal, unless the process has ended and its id may belong to another one.
    func signal(_ number: Int32) {
        if self.process.isRunning { kill(self.pid, number) }
    }
}
