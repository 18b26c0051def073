// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastTestSupport
import HoldfastTesting

/// What the program `CacheWorker` is to do; its argument, as JSON.
///
/// The source and the history are files in a directory, so that they outlast a process that is killed.
package struct WorkerOrder: Sendable, Codable, RowStorage {
    package var plan: CacheWorkload.Plan
    package var directory: String
    /// The time of the machine at which the history begins.
    package var start = Self.machineTime
    package var process = 0
    /// The seed of the workload.
    package var seed: UInt64 = 0
    /// The URLs of the servers of the tier, with `+` between shards, and of the bus, with `stream:` before a stream.
    package var tier = ""
    package var bus = ""

    /// Creates the order of a run that begins now.
    package init(_ plan: CacheWorkload.Plan, directory: String) { (self.plan, self.directory) = (plan, directory) }

    private static var machineTime: Duration {
        var time = timespec()
        clock_gettime(CLOCK_MONOTONIC, &time)
        return .seconds(time.tv_sec) + .nanoseconds(time.tv_nsec)
    }

    /// The time of the history.
    package var now: Duration { Self.machineTime - self.start }

    /// Returns a row.
    package func row(_ key: String) throws -> SourceRow? {
        try FileManager.default.contents(atPath: "\(self.directory)/row-\(key)").map {
            try JSONDecoder().decode(SourceRow.self, from: $0)
        }
    }

    /// Replaces a row.
    package func store(_ row: SourceRow, for key: String) throws {
        let path = "\(self.directory)/row-\(key)"
        try JSONEncoder().encode(row).write(to: URL(filePath: path + ".new"))
        guard rename(path + ".new", path) == 0 else { throw CocoaError(.fileWriteUnknown) }
    }

    /// Runs a closure under a lock on a file, which the end of a process releases.
    package func exclusively(_ body: () throws -> Void) throws -> Bool {
        let file = open("\(self.directory)/source-lock", O_WRONLY | O_CREAT | O_CLOEXEC, 0o600)
        guard file >= 0 else { throw CocoaError(.fileWriteUnknown) }
        defer { close(file) }
        guard flock(file, LOCK_EX | LOCK_NB) == 0 else { return false }
        // A child process that is being started can have a copy of the descriptor.
        defer { flock(file, LOCK_UN) }
        try body()
        return true
    }

    /// The file by which a fault asks a process to stop in its next write-through; the process deletes it.
    package func doomFile(of process: Int) -> String { "\(self.directory)/doomed-\(process)" }

    /// Stops this process if it has a ``doomFile(of:)``, so that the fault can kill it.
    package func dieIfDoomed(_ process: Int) {
        if unlink(self.doomFile(of: process)) == 0 { kill(getpid(), SIGSTOP) }
    }

    /// Adds an event to the history, with one write, so that lines of other processes do not get in between.
    package func record(_ event: CacheHistoryEvent) {
        let file = open("\(self.directory)/history", O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0o600)
        defer { close(file) }
        guard let json = try? JSONEncoder().encode(event) else { preconditionFailure("an event cannot be encoded") }
        let line = Array(json + [0x0A])
        precondition(write(file, line, line.count) == line.count, "the history cannot be written")
    }

    /// Reads the history.
    package func history() throws -> [CacheHistoryEvent] {
        let lines = try Data(contentsOf: URL(filePath: "\(self.directory)/history")).split(separator: 0x0A)
        // A process that is killed may leave a part of a line.
        let events = lines.compactMap { try? JSONDecoder().decode(CacheHistoryEvent.self, from: $0) }
        return try events + self.finalEvents(at: self.now)
    }
}
