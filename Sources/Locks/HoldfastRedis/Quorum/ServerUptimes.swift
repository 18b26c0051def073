// SPDX-License-Identifier: Apache-2.0

package import HoldfastRedisClient

/// Comparisons of the uptimes and clocks of several servers.
extension ServerUptime {
    /// Returns whether one of several servers has been up for some time.
    ///
    /// - Parameters:
    ///   - number: The number of the server.
    ///   - runs: The known uptime of each server; `nil` for those without a connection.
    ///   - time: The minimum uptime.
    ///   - now: The current time.
    /// - Returns: Whether the server has certainly been up for so long.
    package static func hasBeenUp(_ number: Int, of runs: [ServerUptime?], for time: Duration, at now: Instant) -> Bool
    {
        guard let run = runs[number], let started = run.startedBy else { return false }
        var age = started.duration(to: now)
        guard age > time else { return false }
        if let ahead = self.lead(of: number, among: runs), ahead > ClockMonitor.tolerance { age -= ahead }
        return age > time
    }

    /// Returns an earlier server in the list that is the same one under another name; `nil` if there is none.
    package static func twin(of number: Int, among runs: [ServerUptime?]) -> Int? {
        guard let id = runs[number]?.id else { return nil }
        return runs[..<number].firstIndex { $0?.id == id }
    }

    /// Returns how far a server's clock was ahead of the others when it was connected; `nil` if unknown.
    package static func lead(of number: Int, among runs: [ServerUptime?]) -> Duration? {
        ClockMonitor.lead(of: number, among: runs.map { $0?.offset })
    }
}
