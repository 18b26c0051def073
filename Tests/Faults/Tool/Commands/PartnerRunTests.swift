// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import Testing

/// `holdfast` together with scripts that use the locks of redis-py and kazoo with the same names.
@Suite("Commands that share locks with Python libraries", .fault, .serialized, .timeLimit(.minutes(5)))
struct PartnerRunTests {
    /// Debian's Python, which has Debian's redis-py and kazoo.
    private static let python = "/usr/bin/python3"

    /// Arguments PORT, FILE: writes to FILE whether it got the lock at once, and if so, keeps the lock until FILE is
    /// removed.
    private static let redisScript = """
        import os, redis, sys, time
        lock = redis.Redis(port=int(sys.argv[1])).lock("x", timeout=60)
        held = lock.acquire(blocking=False)
        with open(sys.argv[2] + ".new", "w") as file:
            file.write(str(held))
        os.rename(sys.argv[2] + ".new", sys.argv[2])
        while held and os.path.exists(sys.argv[2]):
            time.sleep(0.01)
        if held:
            lock.release()
        """

    /// Arguments HOSTS, FILE: holds and waits for `/jobs/nightly` with two clients until FILE is removed.
    private static let kazooScript = """
        import os, sys, threading, time
        from kazoo.client import KazooClient
        holder, waiter = KazooClient(hosts=sys.argv[1]), KazooClient(hosts=sys.argv[1])
        holder.start()
        waiter.start()
        holder.Lock("/jobs/nightly", "billing worker 3").acquire()
        threading.Thread(target=waiter.Lock("/jobs/nightly", "\\x1b[31mred").acquire, daemon=True).start()
        while len(holder.get_children("/jobs/nightly")) < 2:
            time.sleep(0.01)
        with open(sys.argv[2] + ".new", "w") as file:
            file.write("waits")
        os.rename(sys.argv[2] + ".new", sys.argv[2])
        while os.path.exists(sys.argv[2]):
            time.sleep(0.01)
        """

    private let directory: TestDirectory

    init() throws { self.directory = try TestDirectory() }

    private func run(_ arguments: [String], store: String) async throws -> HoldfastProcess.Result {
        try await HoldfastProcess.run(arguments, in: self.directory, variables: ["HOLDFAST_STORE": store])
    }

    @Test
    func `holdfast run and redis-py exclude each other`() async throws {
        let server = try await RedisServer()
        func run() async throws -> Int32 {
            try await self.run(["run", "x", "--wait", "0", "--", "true"], store: server.url).status
        }
        func tryFromPython(_ name: String) async throws -> ChildProcess {
            let file = "\(self.directory.path)/\(name)"
            let child = try ChildProcess(Self.python, arguments: ["-c", Self.redisScript, "\(server.port)", file])
            try await eventually { access(file, F_OK) == 0 }
            return child
        }
        let theirs = try await tryFromPython("theirs")
        #expect(self.directory.text("theirs") == "True")
        #expect(try await run() == 75)
        // The holder does not listen, and the command does not claim that it was asked.
        let asked = try await self.run(["revoke", "x"], store: server.url)
        #expect(asked.status == 1 && asked.output.isEmpty)
        #expect(
            asked.errors.contains("cannot be asked") && asked.errors.contains("revoke 'x' --force"),
            "\(asked.errors)"
        )
        unlink("\(self.directory.path)/theirs")
        try await eventually { theirs.hasExited }
        #expect(try await run() == 0)

        let command = ["run", "x", "--", "sh", "-c", "echo > \(self.directory.path)/runs; exec sleep 60"]
        let ours = try HoldfastProcess(command, in: self.directory, variables: ["HOLDFAST_STORE": server.url])
        try await eventually { access("\(self.directory.path)/runs", F_OK) == 0 }
        let refused = try await tryFromPython("refused")
        #expect(self.directory.text("refused") == "False")
        try await eventually { refused.hasExited }
        try await ours.signal(SIGTERM)
        _ = await ours.end()
        let later = try await tryFromPython("later")
        #expect(self.directory.text("later") == "True")
        unlink("\(self.directory.path)/later")
        try await eventually { later.hasExited }
    }

    @Test
    func `each command shows the holders and waiters of kazoo as foreign`() async throws {
        let server = try await ZooKeeperServer()
        let store = "\(server.url)/jobs?layout=kazoo&session=4s&tick=200ms"
        let file = "\(self.directory.path)/python"
        let python = try ChildProcess(Self.python, arguments: ["-c", Self.kazooScript, server.hosts, file])
        try await eventually { access(file, F_OK) == 0 }

        let list = try await self.run(["ls"], store: store)
        #expect(list.output.contains("(foreign)") && list.output.contains("billing worker 3"), "\(list.output)")
        let shown = try await self.run(["show", "nightly"], store: store)
        #expect(shown.output.contains("billing worker 3"))
        // The writer of the note must not control the terminal of the operator.
        #expect(shown.output.contains("red") && !shown.output.contains("\u{1B}"), "\(shown.output)")
        let why = try await self.run(["why", "nightly"], store: store)
        #expect(why.output.contains("'billing worker 3'") && why.output.contains("revoke 'nightly' --force"))
        let graph = try await self.run(["graph"], store: store)
        #expect(graph.output.contains("held by a foreign holder (billing worker 3)"), "\(graph.output)")
        #expect(graph.output.contains("waited for by a foreign waiter ("), "\(graph.output)")
        for arguments in [["ls"], ["show", "nightly"], ["why", "nightly"], ["graph"]] {
            let json = try await self.run(arguments + ["--format", "json"], store: store)
            #expect(json.status == 0)
            #expect(json.output.contains(#""owner":null"#), "\(json.output)")
            #expect(json.output.contains(#""note":"billing worker 3""#), "\(json.output)")
        }
        let watch = try HoldfastProcess(
            ["watch", "--format", "jsonl"],
            in: self.directory,
            variables: ["HOLDFAST_STORE": store]
        )
        let left = try await self.run(["run", "nightly", "--wait", "0", "--", "true"], store: store)
        #expect(left.status == 75, "\(left)")

        // Kazoo cannot be asked, and the command does not claim that it was.
        let asked = try await self.run(["revoke", "nightly"], store: store)
        #expect(asked.status == 1)
        #expect(asked.output.isEmpty)
        #expect(asked.errors.contains("billing worker 3") && asked.errors.contains("--force"), "\(asked.errors)")
        let taken = try await self.run(["revoke", "nightly", "--force"], store: store)
        #expect(taken.status == 0)
        #expect(taken.output.contains("took a foreign holder (billing worker 3)"), "\(taken.output)")
        // The waiter gets the lock.
        var goesOn = false
        for _ in 0..<100 where !goesOn {
            let output = try await self.run(["show", "nightly"], store: store).output
            goesOn = !output.contains("billing worker 3") && output.contains("(foreign)")
        }
        #expect(goesOn)
        #expect(try await self.run(["run", "nightly", "--wait", "0", "--", "true"], store: store).status == 75)
        unlink(file)
        try await eventually { python.hasExited }
        #expect(try await self.run(["run", "nightly", "--wait", "20s", "--", "true"], store: store).status == 0)
        try await watch.signal(SIGINT)
        _ = await watch.end()
    }
}
