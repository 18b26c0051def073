// SPDX-License-Identifier: Apache-2.0

import HoldfastConsole
import HoldfastCore
import HoldfastDemo
import HoldfastSQLiteLocks

// `make demo`: the demo alone, on the embedded store. It compiles without the other stores and commands.

SignalRelay.shared.start()
do {
    if let worker = DemoWorker(arguments: CommandLine.arguments.dropFirst()) {
        try await worker.run(on: SQLiteLockStore(path: Environment.process["HOLDFAST_STORE"]))
    } else {
        try await Demo().run { scratch in
            let path = "\(scratch)/locks.db"
            return DemoStore(url: path, scheme: "sqlite") { SQLiteLockStore(path: path) }
        }
    }
} catch let failure as CommandFailure {
    failure.end()
} catch let error as LockError {
    CommandFailure(error).end()
} catch {
    CommandFailure(ExitStatus.software, message: "\(error)").end()
}
