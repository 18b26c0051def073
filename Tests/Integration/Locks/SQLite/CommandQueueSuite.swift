// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTestSupport
import Synchronization
import Testing

@testable import HoldfastSQLiteClient

/// Where and in which order the jobs of a queue run.
@Suite(.timeLimit(.minutes(15)))
struct CommandQueueSuite {
    private typealias Queue = CommandQueue<Int>

    private struct Batch: Equatable {
        var jobs: [Int]
        var thread: Queue.Thread
    }

    /// The batches that ran, and a stream of them.
    private final class Log: Sendable {
        let batches = Mutex<[Batch]>([])
        let (ended, continuation) = AsyncStream.makeStream(of: Void.self)

        func add(_ jobs: [Int], _ thread: Queue.Thread) {
            self.batches.withLock { $0.append(Batch(jobs: jobs, thread: thread)) }
            self.continuation.yield()
        }

        /// Waits until some batches have ended.
        func next(_ count: Int) async -> [Batch] {
            var rest = count
            for await _ in self.ended {
                rest -= 1
                if rest == 0 { break }
            }
            return self.batches.withLock(\.self)
        }
    }

    @Test func `a short job runs on the thread of its caller, another one does not`() async {
        let log = Log()
        let queue = Queue(spins: true) {
            log.add($0, $1)
            return true
        }
        queue.submit(1, isShort: true)
        #expect(log.batches.withLock(\.self) == [Batch(jobs: [1], thread: .caller)])
        queue.submit(2)
        #expect(await log.next(2).last == Batch(jobs: [2], thread: .queue))
    }

    @Test func `a job that would block moves to the thread of the queue`() async {
        let log = Log()
        let queue = Queue(spins: true) { jobs, thread in
            guard thread == .queue || jobs != [1] else { return false }
            log.add(jobs, thread)
            return true
        }
        queue.submit(1, isShort: true)
        #expect(await log.next(1) == [Batch(jobs: [1], thread: .queue)])
    }

    @Test func `jobs that arrive meanwhile go to the thread of the queue together, in their order`() async {
        let log = Log()
        let holder = Mutex<Queue?>(nil)
        let queue = Queue(spins: true) { jobs, thread in
            if jobs == [1] {
                let queue = holder.withLock(\.self)
                queue?.submit(2, isShort: true)
                queue?.submit(3)
                queue?.submit(4, isShort: true)
            }
            log.add(jobs, thread)
            return true
        }
        holder.withLock { $0 = queue }
        queue.submit(1, isShort: true)
        let batches = await log.next(2)
        holder.withLock { $0 = nil }
        #expect(
            batches == [
                Batch(jobs: [1], thread: .caller), Batch(jobs: [2, 3, 4], thread: .queue),
            ]
        )
    }

    @Test func `never runs two batches at once, and loses no job`() async {
        let running = Atomic(0)
        let total = Mutex(0)
        await withTaskGroup(of: Void.self) { group in
            let (done, continuation) = AsyncStream.makeStream(of: Int.self)
            let queue = Queue(spins: true) { jobs, thread in
                #expect(running.add(1, ordering: .acquiring).newValue == 1)
                defer { running.subtract(1, ordering: .releasing) }
                guard thread == .queue || jobs.reduce(0, +) % 5 != 0 else { return false }
                total.withLock { $0 += jobs.reduce(0, +) }
                continuation.yield(jobs.count)
                return true
            }
            for task in 0..<8 {
                group.addTask {
                    for job in 0..<500 { queue.submit(task * 500 + job, isShort: job % 7 != 0) }
                }
            }
            var count = 0
            for await jobs in done {
                count += jobs
                if count == 4000 { break }
            }
        }
        #expect(total.withLock(\.self) == 3999 * 4000 / 2)
    }
}
