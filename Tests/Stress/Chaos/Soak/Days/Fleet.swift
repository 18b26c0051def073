// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastTestSupport
import HoldfastTesting
import ShopAPI
import Synchronization

/// Three replicas behind a load balancer, and the history of all calls to them.
final class Fleet: Sendable {
    private struct Replica {
        let child: ChildProcess
        /// Its index in ``History/processes``.
        let process: Int
        var takesCalls = false
    }

    static let size = 3
    /// The seconds for which a patient client waits; that is longer than each limit of the service.
    static let patience = 6.0
    /// The reads of the catalogue that a replica gets at a time; the load balancer refuses further ones.
    static let maximumReads = 64

    let history = Mutex(History())
    private let program: String
    private let directory: String
    private let ports: [ReservedPort]
    private let replicas = Mutex<[Int: Replica]>([:])
    private let openReads = Mutex(Array(repeating: 0, count: size))
    private let lastCall = Atomic(0)

    init(program: String, directory: String) throws {
        self.program = program
        self.directory = directory
        self.ports = try (0..<Self.size).map { _ in try ReservedPort() }
    }

    /// Whether the latest verdict is well.
    var isWell: Bool { self.history.withLock { $0.verdicts.last?.status == "well" } }

    // MARK: - Processes

    /// Starts a replica with this version of Holdfast or that of a commit, and sends it calls once it is ready.
    func start(_ number: Int, release: Int, from commit: String? = nil, on servers: Servers) async throws {
        let process = self.history.withLock { history in
            history.processes.append(History.Process(release: release, started: History.now))
            return history.processes.count - 1
        }
        let (name, port) = ("replica-\(number).\(process)", self.ports[number].number)
        let program = commit.map { ".build-soak/SoakShop-\($0)" } ?? self.program
        let variables = ["PORT=\(port)", "REPLICA=\(number)", "RELEASE=\(release)"]
        // Redis and its proxy have one thread each. At the priority of the replicas, a crowd would be their outage.
        let child = try ChildProcess(
            "/usr/bin/env",
            arguments: servers.environment(of: name) + variables + ["nice", program],
            log: "\(self.directory)/\(name).log"
        )
        self.replicas.withLock { $0[number] = Replica(child: child, process: process) }
        func isReady() async -> Bool { await HTTPAnswer.to(get: "/health/ready", port: port)?.status == 200 }
        try await wait(atMost: .seconds(30)) { await isReady() || child.hasExited }
        guard await isReady() else { throw Failure("\(name) did not become ready: \(child.report)") }
        self.replicas.withLock { $0[number]?.takesCalls = true }
    }

    func kill(_ number: Int) {
        guard let replica = self.replicas.withLock({ $0.removeValue(forKey: number) }) else { return }
        self.end(replica, isAsTold: !replica.child.hasExited)
    }

    /// Stops a replica's process for a time, in which the load balancer sends it no calls.
    func freeze(_ number: Int, for duration: Duration) async throws {
        func signal(_ signal: Int32) {
            self.replicas.withLock { replicas in
                replicas[number]?.child.signal(signal)
                replicas[number]?.takesCalls = signal == SIGCONT
            }
        }
        signal(SIGSTOP)
        defer { signal(SIGCONT) }
        try await Task.sleep(for: duration)
    }

    /// Shuts a replica down with the grace period that Docs/Operations/Production.md asks for.
    func stop(_ number: Int) async throws {
        guard let replica = self.replicas.withLock({ $0.removeValue(forKey: number) }) else { return }
        // Calls that are on their way still arrive.
        try await Task.sleep(for: .milliseconds(500))
        replica.child.signal(SIGTERM)
        try await wait(atMost: .seconds(Self.patience + 21)) { replica.child.hasExited }
        self.end(replica, isAsTold: replica.child.report.hasPrefix("it ended with exit code 0"))
    }

    /// Returns the bytes that the replicas have allocated; one that has died is reported when it is stopped.
    func memory() async -> Int {
        var sum = 0
        for port in self.ports {
            sum += await HTTPAnswer.to(get: "/memory", port: port.number).flatMap { Int($0.text) } ?? 0
        }
        return sum
    }

    private func end(_ replica: Replica, isAsTold: Bool) {
        // The report goes on with the end of the log.
        let outcome = "process \(replica.process): \(replica.child.report.prefix { $0 != ";" })"
        replica.child.kill()
        self.history.withLock { history in
            history.processes[replica.process].ended = History.now
            if !isAsTold { history.processes[replica.process].failure = outcome }
        }
    }

    // MARK: - Calls

    /// Sends a request to the preferred replica, or to the next that takes calls, and records the outcome.
    @discardableResult
    func call(_ request: ShopRequest, at preferred: Int, leavingAfter seconds: Double = patience) async
        -> (call: History.Call, answer: HTTPAnswer?)
    {
        let replica = self.replicas.withLock { replicas in
            Array(0..<Self.size).pick(Self.size, by: preferred).first { replicas[$0]?.takesCalls == true } ?? 0
        }
        let (id, start) = (self.lastCall.add(1, ordering: .relaxed).newValue, History.now)
        let reads = request.rows.isEmpty ? 0 : 1
        guard self.admit(reads: reads, to: replica) else {
            self.history.withLock { $0.refusals.append(start) }
            let refusal = History.Call.Outcome.failed(status: 503, text: "", asksForRetry: true)
            return (
                History.Call(id: id, request: request, replica: replica, time: start...start, outcome: refusal), nil
            )
        }
        defer { self.openReads.withLock { $0[replica] -= reads } }
        let answer = await HTTPAnswer.to(request.text(id: id), port: self.ports[replica].number, within: seconds)
        let time = start...max(start, History.now)
        let outcome: History.Call.Outcome =
            switch answer {
            case let answer? where answer.status < 300: .succeeded
            case let answer?: .failed(status: answer.status, text: answer.text, asksForRetry: answer.asksForRetry)
            case nil: seconds < Self.patience && time.length > seconds - 0.002 ? .left : .unanswered
            }
        var call = History.Call(id: id, request: request, replica: replica, time: time, outcome: outcome)
        if request.rows.isEmpty {
            call.number = answer.flatMap { Int($0.text) }
        } else {
            call.page = answer.flatMap { try? JSONDecoder().decode(Shop.Page.self, from: $0.body) }
        }
        self.history.withLock { $0.calls.append(call) }
        return (call, answer)
    }

    private func admit(reads: Int, to replica: Int) -> Bool {
        self.openReads.withLock { open in
            guard open[replica] + reads <= Self.maximumReads else { return false }
            open[replica] += reads
            return true
        }
    }
}
