// SPDX-License-Identifier: Apache-2.0

package import NIOCore
import NIOPosix

/// An executor with a thread of its own, which also runs the connections to the server.
///
/// A command and its reply then need two thread switches less. A task that blocks the thread delays all commands of the
/// store except renewals, which use another thread.
package final class EventLoopExecutor: TaskExecutor {
    private let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    /// The event loop of the thread.
    package let loop: any EventLoop

    /// Starts the thread.
    package init() { self.loop = self.group.next() }

    deinit { self.group.shutdownGracefully { _ in } }

    package func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        self.loop.execute { unsafe job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }
}
