// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// `URL` runs the ``Checks``, and `URL OPERATION COUNT` repeats one of the ``Operations``.
@main enum Program {
    /// Not asynchronous, because valgrind 3.19 crashes in the main loop of Dispatch.
    static func main() {
        let arguments = Array(CommandLine.arguments.dropFirst())
        Task.detached {
            do {
                if arguments.count == 1 {
                    try await Checks.run(on: arguments[0])
                } else if arguments.count == 3, let operation = Operations(rawValue: arguments[1]),
                    let count = Int(arguments[2])
                {
                    try await operation.run(times: count, on: arguments[0])
                } else {
                    print("give the URL of an empty store, and perhaps an operation and a count")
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
