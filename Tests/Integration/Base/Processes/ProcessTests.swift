// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite(.timeLimit(.minutes(15)))
struct ProcessTests {
    /// Runs a shell script to its end, and returns its output.
    private func output(of script: String, environment: [String: String]? = nil) throws -> String {
        let directory = try TemporaryDirectory.make(prefix: "holdfast-launch-")
        defer { TemporaryDirectory.remove(directory) }
        let launch = ProcessLaunch(
            ["sh", "-c", script],
            environment: environment,
            input: nil,
            output: directory + "/log"
        )
        waitpid(try launch.start(), nil, 0)
        return SmallFile.text(directory + "/log") ?? ""
    }

    @Test func `a program gets the given variables or those of this process, and no input`() throws {
        #expect(try self.output(of: "read -r line; echo $A$line; echo 2 >&2", environment: ["A": "1"]) == "1\n2\n")
        let path = try #require(getenv("PATH").map { String(cString: $0) })
        #expect(try self.output(of: #"printf %s "$PATH""#) == path)
    }

    @Test(arguments: [200, 2000] as [Int32])
    func `a program inherits no other descriptor`(lowest: Int32) throws {
        let descriptor = fcntl(STDERR_FILENO, F_DUPFD, lowest)
        // The limit of the process can be lower.
        guard descriptor >= 0 else { return }
        defer { close(descriptor) }
        #expect(try self.output(of: "test -e /dev/fd/\(descriptor) || echo closed") == "closed\n")
    }

    @Test func `a missing program is an error`() {
        let failure = #expect(throws: ProcessLaunch.Failure.self) {
            try ProcessLaunch(["/none/program"], input: nil).start()
        }
        #expect(failure?.code == ENOENT)
    }

    @Test func `a process is dead as a zombie, but not while it is stopped or in another namespace`() throws {
        let pid = try ProcessLaunch(["sleep", "600"], input: nil).start()
        defer { waitpid(pid, nil, 0) }
        let started = ProcessStatus(of: pid)?.started ?? 0
        let key = ProcessKey(pid: Int64(pid), started: started, namespace: ProcessKey.current.namespace)
        #expect(getpgid(pid) == pid)
        kill(pid, SIGSTOP)
        #expect(!key.isDead && !ProcessKey.current.isDead)
        kill(pid, SIGKILL)
        var change = siginfo_t()
        while waitid(P_PID, id_t(pid), &change, WEXITED | WNOWAIT) != 0, errno == EINTR {}
        #expect(key.isDead)
        for namespace in ["", "other"] {
            #expect(!ProcessKey(pid: key.pid, started: key.started, namespace: namespace).isDead)
        }
    }
}
