// SPDX-License-Identifier: Apache-2.0

/// The minimum time for which a server has been up.
///
/// Redis computes its uptime from the wall clock. If the clock jumps ahead, a server that has just lost all locks seems
/// to have been up for long. A client that has seen an earlier run of the server (`run_id`) therefore counts from the
/// time when it first saw the current run. At its first connection, a client has only the value of the server, and
/// subtracts the time by which the server's clock is ahead of the others.
///
/// One case remains: the server started with a clock that was behind, and the clock was corrected before the first
/// connection of this client. Servers should start after their clocks are set (`time-sync.target`). The type is a pure
/// value without side effects.
package struct ServerUptime: Sendable, Hashable {
    package typealias Instant = ContinuousClock.Instant

    /// The uptime and clock that a server reports.
    package struct Report: Sendable, Hashable {
        /// The id of this run of the server; `nil` when unknown.
        package var id: String?
        /// The uptime by the clock of the server; zero if unknown.
        package var uptime: Duration = .zero
        /// The time of the server's clock, since 1970; `nil` if unknown.
        package var clock: Duration?

        /// Creates a report without information.
        package init() {}

        /// Parses a reply to `INFO server`.
        package init(info: String) {
            self.id = Handshake.field("run_id", of: info)
            // The server rounds the uptime to whole seconds, up or down.
            let seconds = Handshake.field("uptime_in_seconds", of: info).flatMap { Int64($0) } ?? 0
            self.uptime = .seconds(min(max(1, seconds) - 1, Int64(Int32.max)))
            self.clock = Handshake.field("server_time_usec", of: info).flatMap { Int64($0) }.flatMap { micros in
                micros >= 0 ? .microseconds(micros) : nil
            }
        }
    }

    /// The origin of the offsets of clocks.
    private static let origin = Instant.now

    /// The latest possible start of the server; `nil` before the first connection.
    package private(set) var startedBy: Instant?
    /// The offset of the server's clock from the clock of this process at the last connection.
    package private(set) var offset: Duration?
    /// The id of the last run that was seen; `nil` if the server did not report it.
    package private(set) var id: String?

    /// Creates the state of a server that has not been seen yet.
    package init() {}

    /// Returns the uptime of a server that has lost its data at some time, as it would by a restart.
    package func startingAgain(at time: Instant?) -> ServerUptime {
        guard let time else { return self }
        var uptime = self
        uptime.startedBy = self.startedBy.map { max($0, time) }
        return uptime
    }

    /// Records the report of a server on a new connection.
    package mutating func observe(_ report: Report, at now: Instant) {
        let claim = now - report.uptime
        if let started = self.startedBy, self.id != nil, self.id == report.id {
            // The uptime cannot have grown by more than the time that passed.
            self.startedBy = max(started, claim)
        } else {
            self.startedBy = self.startedBy == nil ? claim : now
        }
        self.id = report.id
        self.offset = report.clock.map { $0 - Self.origin.duration(to: now) }
    }
}
