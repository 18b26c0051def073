// SPDX-License-Identifier: Apache-2.0

import CHoldfastProcess
import HoldfastSystem

/// Starts this program as a worker process.
package enum Program {
    /// Starts this program with other arguments.
    ///
    /// The worker ends when this process ends.
    ///
    /// - Parameters:
    ///   - arguments: The arguments, which must not contain secrets.
    ///   - store: The URL of the store, which is passed in the environment.
    ///   - deadline: The time at which the worker is killed, in nanoseconds since boot.
    /// - Returns: The running worker.
    /// - Throws: ``CommandFailure`` if the process cannot be created.
    package static func worker(_ arguments: [String], store: String, deadline: Int64 = .max) throws -> GuardedChild {
        let others = ChildEnvironment.inherited().filter { $0.name != "HOLDFAST_STORE" }
        return try GuardedChild(
            (["/proc/self/exe"] + arguments).map { CText($0) },
            environment: others + [CText("HOLDFAST_STORE=\(store)")],
            deadline: deadline
        )
    }
}
