// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import Foundation
import Holdfast
import HoldfastCommands
import HoldfastConsole
import HoldfastCore
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import Testing

/// Holders and waiters of `holdfast run` that are killed, stopped or delayed, on SQLite and on Redis.
@Suite("Holders and waiters that fail", .fault, .serialized, .timeLimit(.minutes(15)))
struct HolderTests {
    private let directory: TestDirectory

    init() throws { self.directory = try TestDirectory() }

    /// A command that writes its start time, in seconds on the clock of /proc/uptime.
    private func stamp(_ file: String) -> [String] {
        ["sh", "-c", "cut -d' ' -f1 /proc/uptime > \(self.directory.path)/\(file)"]
    }

    /// The time between an instant since boot and the start time that a command wrote to a file.
    private func time(of file: String, since start: Int64) throws -> Duration {
        let seconds = try #require(Double(self.directory.text(file)), "\(file)")
        return .milliseconds(seconds * 1000) - .nanoseconds(start)
    }

    private func start(_ arguments: [String], _ store: String) throws -> HoldfastProcess {
        try HoldfastProcess(arguments, in: self.directory, variables: ["HOLDFAST_STORE": store])
    }

    private func run(_ arguments: [String], _ store: String, grant: String = "") async throws -> HoldfastProcess.Result
    {
        let variables = ["HOLDFAST_STORE": store, "HOLDFAST_GRANT": grant]
        return try await HoldfastProcess.run(arguments, in: self.directory, variables: variables)
    }

    /// The guard of a command, which is its parent.
    private func parent(of pid: Int32) throws -> Int32 {
        let stat = TestDirectory.proc("/proc/\(pid)/stat")
        return try #require(Int32(stat.split(separator: ")").last?.split(separator: " ")[1] ?? ""))
    }

    @Test(.row("H1"), arguments: [(TestStore.sqlite, Duration.milliseconds(100)), (.redis, .milliseconds(4500))])
    func `a killed holder: its command and all child processes end, and the next waiter gets the lock`(
        kind: TestStore,
        bar: Duration
    ) async throws {
        let store = try await kind.url(in: self.directory)
        try await measure("the grant to the next holder on \(kind), lease 4 s", within: bar) {
            var times: [Duration] = []
            for _ in 0..<3 {
                let path = self.directory.fresh("round")
                let name = String(path.split(separator: "/").last ?? "")
                let command = "sleep 600 & echo $! > \(path).grand; sleep 600 & echo $! > \(path).child; wait"
                let holder = try self.start(["run", "--lease", "4s", "x", "--", "sh", "-c", command], store)
                let children = [
                    try await self.directory.pid(in: "\(name).grand"),
                    try await self.directory.pid(in: "\(name).child"),
                ]
                let next = try self.start(["run", "--lease", "4s", "x", "--"] + self.stamp("\(name).next"), store)
                try await TestStore.untilWaiting(for: "x", in: store)
                let killed = BootTime.now
                try await holder.signal(SIGKILL)
                #expect(await next.end().status == 0)
                #expect(await holder.end().status == 137)
                for child in children { #expect(!isAlive(child)) }
                times.append(try self.time(of: "\(name).next", since: killed))
            }
            return times
        }
    }

    @Test(.row("H2"), arguments: TestStore.allCases)
    func `a job stopped for longer than its lease is notified and killed, and its late write is rejected`(
        kind: TestStore
    ) async throws {
        let store = try await kind.url(in: self.directory)
        let file = FencedFile(path: "\(self.directory.path)/result")
        try await measure("the notification of the loss after SIGCONT on \(kind)", within: .milliseconds(50)) {
            var times: [Duration] = []
            for _ in 0..<4 {
                let note = self.directory.fresh("holder")
                let script = "echo $$ $HOLDFAST_FENCING_TOKEN > \(note).new; mv \(note).new \(note); exec sleep 600"
                let holder = try self.start(["run", "--lease", "4s", "x", "--", "sh", "-c", script], store)
                try await eventually { access(note, F_OK) == 0 }
                let words = TestDirectory.text(of: note).split { " \n".contains($0) }
                let child = try #require(Int32(words[0]))
                let stale = FencingToken(rawValue: try #require(UInt64(words[1])))
                let standing = [try await holder.pid, try self.parent(of: child), child]
                for pid in standing { kill(pid, SIGSTOP) }
                let next = try await self.run(["run", "x", "--", "sh", "-c", "echo $HOLDFAST_FENCING_TOKEN"], store)
                let token = FencingToken(rawValue: try #require(UInt64(next.output.dropLast())))
                #expect(token > stale)
                try await file.write(Data("next".utf8), fencedBy: token)
                let continued = ContinuousClock.now
                for pid in standing { kill(pid, SIGCONT) }
                try await eventually { !holder.errors.isEmpty }
                times.append(ContinuousClock.now - continued)
                let refusal = await #expect(throws: LockError.self) {
                    try await file.write(Data("stale".utf8), fencedBy: stale)
                }
                #expect(refusal?.code == .fenced)
                #expect(await holder.end().status == 76)
                #expect(!isAlive(child))
            }
            #expect(try await file.read()?.value == Data("next".utf8))
            return times
        }
    }

    @Test(.row("H2"))
    func `a holder stopped for longer than its lease: its command is killed before the next one runs`() async throws {
        let store = try await TestStore.sqlite.url(in: self.directory)
        let holder = try self.start(["run", "--lease", "1s", "x", "--"] + self.directory.sleeper("holder"), store)
        let child = try await self.directory.pid(in: "holder")
        try await holder.signal(SIGSTOP)
        let look = "kill -0 \(child) 2>/dev/null && echo alive || echo gone"
        #expect(try await self.run(["run", "x", "--", "sh", "-c", look], store).output == "gone\n")
        try await holder.signal(SIGCONT)
        let result = await holder.end()
        #expect(result.status == 76)
        #expect(result.errors.contains("'x'"))
    }

    @Test
    func `a command that is stopped and continued keeps its lock while holdfast runs`() async throws {
        let end = try await self.directory.shell(
            """
            "$HOLDFAST" run --lease 3s x -- sh -c 'echo $$ > $D/pid; sleep 6; exit 9' &
            while [ ! -s $D/pid ]; do sleep 0.01; done
            kill -STOP $(cat $D/pid); sleep 4; kill -CONT $(cat $D/pid)
            wait $!
            """
        )
        #expect(end == .exited(9))
    }

    @Test
    func `after the write-ahead log is deleted, the lock is kept, or its holder is notified of the loss`() async throws
    {
        let end = try await self.directory.shell(
            """
            "$HOLDFAST" run --lease 1s x -- sh -c 'echo > $D/runs; exec sleep 600' 2> /dev/null & holder=$!
            while [ ! -e $D/runs ]; do sleep 0.01; done
            rm $D/locks.db-wal $D/locks.db-shm
            "$HOLDFAST" run --wait 0 x -- sleep 2 2> /dev/null; second=$?
            # Either the lock was in the file itself by then, or its holder was told.
            [ $second = 75 ] && kill $holder && exit 0
            wait $holder; [ $? = 76 ]
            """
        )
        #expect(end == .exited(0))
    }

    @Test(.row("H8"), arguments: TestStore.allCases)
    func `killed waiters do not delay the waiters behind them`(kind: TestStore) async throws {
        let store = try await kind.url(in: self.directory)
        try await measure("the grant to the third waiter on \(kind)", within: .milliseconds(500)) {
            let round = String(self.directory.fresh("round").split(separator: "/").last ?? "")
            let holder = try self.start(["run", "x", "--"] + self.directory.sleeper("\(round).holder"), store)
            _ = try await self.directory.pid(in: "\(round).holder")
            var waiters: [HoldfastProcess] = []
            for place in 0..<10 {
                waiters.append(try self.start(["run", "x", "--"] + self.stamp("\(round).\(place)"), store))
                try await TestStore.untilWaiting(place + 1, for: "x", in: store)
            }
            let (dead, living) = ([1, 3, 4, 6, 8], [0, 2, 5, 7, 9])
            for place in dead {
                try await waiters[place].signal(SIGKILL)
                #expect(await waiters[place].end().status == 137)
            }
            let released = BootTime.now
            try await holder.signal(SIGTERM)
            #expect(await holder.end().status == 143)
            for place in living { #expect(await waiters[place].end().status == 0) }
            let times = try living.map { try self.time(of: "\(round).\($0)", since: released) }
            #expect(times == times.sorted())
            for place in dead { #expect(self.directory.text("\(round).\(place)").isEmpty) }
            return times[1]
        }
    }

    @Test(.row("H8"), arguments: TestStore.allCases)
    func `when half of 50 waiters are killed, the others still get the lock (redisson 1104)`(kind: TestStore)
        async throws
    {
        let store = try await kind.url(in: self.directory)
        let holder = try self.start(["run", "x", "--"] + self.directory.sleeper("holder"), store)
        _ = try await self.directory.pid(in: "holder")
        let ran = "\(self.directory.path)/ran"
        let waiters = try (0..<50).map { number in
            try self.start(["run", "--wait", "4m", "x", "--", "sh", "-c", "echo \(number) >> \(ran)"], store)
        }
        try await TestStore.untilWaiting(50, for: "x", in: store)
        for (number, waiter) in waiters.enumerated() where number % 2 == 0 { try await waiter.signal(SIGKILL) }
        try await holder.signal(SIGTERM)
        for (number, waiter) in waiters.enumerated() {
            #expect(await waiter.end().status == (number % 2 == 0 ? 137 : 0))
        }
        #expect(self.directory.text("ran").split(separator: "\n").count == 25)
    }

    @Test(.row("H9"), arguments: TestStore.allCases)
    func `a late, repeated or foreign release reports a lost lock, and the current holder keeps the lock`(
        kind: TestStore
    ) async throws {
        let store = try await kind.url(in: self.directory)
        let released = try await self.run(["acquire", "x"], store).output
        #expect(try await self.run(["release"], store, grant: released).status == 0)
        let expired = try await self.run(["acquire", "x", "--lease", "300ms"], store).output
        // The lease of the holder ends while the waiter, whose own lease does not end, waits.
        let successor = try await self.run(["acquire", "x", "--wait", "1m", "--lease", "10m"], store).output
        let id = try #require(successor.firstMatch(of: /"id":"([0-9a-f]{32})"/)).output.1
        let foreign = successor.replacing(id, with: String(id.reversed()))
        for _ in 0..<5 {
            for grant in [released, expired, foreign] {
                #expect(try await self.run(["release"], store, grant: grant).status == 76)
                #expect(try await self.run(["renew"], store, grant: grant).status == 76)
            }
            #expect(try await self.run(["run", "--wait", "0", "x", "--", "true"], store).status == 75)
        }
        #expect(try await self.run(["renew"], store, grant: successor).status == 0)
        #expect(try await self.run(["release"], store, grant: successor).status == 0)
        #expect(try await self.run(["run", "--wait", "0", "x", "--", "true"], store).status == 0)
    }

    @Test(.row("H14"), arguments: TestStore.allCases)
    func `a lock that is never released becomes free when its lease expires, and not earlier`(kind: TestStore)
        async throws
    {
        let store = try await kind.url(in: self.directory)
        try await measure("the grant to the next holder on \(kind), lease 1 s", within: .milliseconds(1500)) {
            let before = BootTime.now
            #expect(try await self.run(["acquire", "x", "--lease", "1s"], store).status == 0)
            let after = BootTime.now
            #expect(try await self.run(["run", "x", "--"] + self.stamp("next"), store).status == 0)
            // /proc/uptime has a resolution of 10 ms.
            #expect(try self.time(of: "next", since: before) > .milliseconds(980))
            return try self.time(of: "next", since: after)
        }
    }
}
