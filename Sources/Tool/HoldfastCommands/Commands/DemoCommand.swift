// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import HoldfastConsole
import HoldfastCore
import HoldfastDemo
import HoldfastSystem

/// `holdfast demo`.
package struct DemoCommand: AsyncParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "demo",
        abstract: "Demonstrate locks with worker processes that are killed and stopped.",
        discussion: """
            Examples:
              holdfast demo
              holdfast demo --workers 8 --seconds 30 --store redis://localhost

            Several workers share one cached file, an index of a directory, and rebuild it under a lock every second. \
            The demo kills one worker during a rebuild. It stops another one until its lease has ended, and then \
            continues it: the file must reject the late write because of its old fencing token. At the end, two \
            readers keep a writer waiting, and Holdfast ends a deadlock.

            Exits with 0 if no two workers held the lock at once and each expired version was rebuilt exactly once. \
            Without --store and $HOLDFAST_STORE it uses a temporary SQLite file.
            """
    )

    @Option(name: .long, help: ArgumentHelp("The number of workers, 2 to 64.", valueName: "n"))
    var workers = 4
    @Option(
        name: .long,
        help: ArgumentHelp(
            "How many seconds the demo lasts, at least 6. It goes on until both workers have been replaced.",
            valueName: "n"
        )
    )
    var seconds = Demo.usualSeconds
    @Option(
        name: .long,
        help: ArgumentHelp("The directory to index (default: ./Sources, or the current directory).", valueName: "path")
    )
    var directory: String?
    @OptionGroup var storage: StoreOptions
    @OptionGroup var output: FormatOptions

    /// Creates the command for the argument parser.
    package init() {}

    /// Runs the demo.
    package func run() async throws {
        let url = try self.storage.url()
        guard url != .memory else {
            throw CommandFailure(
                ExitStatus.configuration,
                message: "the store memory: works in one process only, and the demo needs several; use another --store"
            )
        }
        var demo = Demo()
        demo.workers = self.workers
        demo.seconds = self.seconds
        demo.session = try StoreFactory.session(of: url) ?? .zero
        demo.directory = self.directory
        demo.format = self.output.format
        try await demo.run { scratch in
            let url = url == .sqlite(path: nil) ? .sqlite(path: "\(scratch)/locks.db") : url
            return DemoStore(url: url.text, scheme: url.scheme) { try StoreFactory.make(url) }
        }
    }
}

/// One worker process of `holdfast demo`.
package struct DemoWorkerCommand: AsyncParsableCommand {
    /// The name; `--help` does not list the command.
    package static let configuration = CommandConfiguration(commandName: "demo-worker", shouldDisplay: false)

    @Argument var number: Int
    @Argument var directory: String
    @Argument var scratch: String
    @Argument var end: Int64
    @OptionGroup var storage: StoreOptions

    /// Creates the command for the argument parser.
    package init() {}

    /// Runs the worker.
    package func run() async throws {
        let worker = DemoWorker(
            number: self.number,
            directory: self.directory,
            scratch: self.scratch,
            end: self.end
        )
        try await worker.run(on: self.storage.open())
    }
}
