// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// `URL` runs the ``Checks``, and `URL WORKLOAD TASKS CALLS` runs a ``Workload``.
@main enum Program {
    /// Not asynchronous, because valgrind 3.19 crashes in the main loop of Dispatch.
    static func main() {
        let arguments = Array(CommandLine.arguments.dropFirst())
        Task.detached {
            do {
                if arguments.count == 1 {
                    try await Checks.run(on: arguments[0])
                } else if arguments.count == 4, let workload = Workload(rawValue: arguments[1]),
                    let tasks = Int(arguments[2]), let calls = Int(arguments[3])
                {
                    try await workload.run(CountedRun(tasks: tasks, calls: calls), on: arguments[0])
                } else {
                    print("usage: URL-OF-AN-EMPTY-STORE [WORKLOAD TASKS CALLS]")
                    exit(2)
                }
                exit(0)
            } catch {
                print("optimised: \(error)")
                exit(1)
            }
        }
        while true { pause() }
    }
}
