// SPDX-License-Identifier: Apache-2.0

package import NIOCore

/// The times on the server's clock, in µs, between which a script may run.
///
/// A command can reach the server long after its connection was closed. A script that checks its window does nothing
/// then. It replies `LATE` and its time, and a call that still waits sends it again.
package struct ExecutionWindow: Sendable, Hashable {
    /// The length of the first window of a call, which doubles after each refusal.
    static let initialLength: TimeAmount = .milliseconds(500)
    /// The error code of a script that has refused to run.
    static let refusal = "LATE"

    /// The server's clock has passed this time when the command is written, unless it was set back.
    package let start: UInt64
    /// The server's clock has passed this time when the window has ended for the client.
    package let end: UInt64

    /// Writes the window as two arguments of a script.
    package func encode(_ encoder: inout CommandEncoder) {
        encoder.part(Int64(clamping: self.start))
        encoder.part(Int64(clamping: self.end))
    }
}

/// A time that a server has reported, from which the monotonic clock of this process derives later ones.
package struct ServerClockReading: Sendable {
    /// By how much a server may round its clock, in µs.
    private static let resolution: UInt64 = 2000

    private let time: UInt64
    private let receivedAt: NIODeadline

    /// Creates a reading from the server's time in µs, and a time of this process after the reply.
    package init(time: UInt64, receivedAt: NIODeadline) { (self.time, self.receivedAt) = (time, receivedAt) }

    /// Returns the window between two times of this process.
    package func window(from start: NIODeadline, to end: NIODeadline) -> ExecutionWindow {
        ExecutionWindow(start: self.earliestTime(at: start), end: self.earliestTime(at: end))
    }

    /// The server's clock may be slower than that of this process by a thousandth.
    private func earliestTime(at instant: NIODeadline) -> UInt64 {
        let passed = UInt64(clamping: (instant - self.receivedAt).nanoseconds / 1000)
        return max(self.time, Self.resolution) - Self.resolution + passed - passed / 1000
    }
}
