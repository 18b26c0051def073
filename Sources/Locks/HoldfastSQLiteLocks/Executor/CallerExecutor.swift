// SPDX-License-Identifier: Apache-2.0

import HoldfastSQLiteClient

/// An executor that runs tasks on the store's own thread, between transactions.
///
/// It saves two thread switches per command, which take most of the time of a single command.
final class CallerExecutor: TaskExecutor {
    private let commands: CommandQueue<Connection.Command>

    init(_ commands: CommandQueue<Connection.Command>) { self.commands = commands }

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        self.commands.submit(.task { unsafe job.runSynchronously(on: self.asUnownedTaskExecutor()) })
    }
}
