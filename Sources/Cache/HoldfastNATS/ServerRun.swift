// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// Notices that the server of a bucket on one disk has started again, so that the bucket may lack its last removals.
///
/// The item `clock` of such a bucket has the id of the server's run, a space, and the time in µs at which a process has found
/// that it had another one. That item is written all the time, so a full bucket does not drop it.
final class ServerRun: Sendable {
    struct Server: Sendable {
        let name: String
        let run: String
    }

    private struct State {
        var server: Server?
        var run = ""
        var restoredAt: UInt64 = 0
    }

    private let state = Mutex(State())

    /// The server of the present connection.
    var server: Server? {
        get { self.state.withLock { $0.server } }
        set { self.state.withLock { $0.server = newValue } }
    }

    /// When the last start was found, in µs; 0 if none was.
    var restoredAt: UInt64 { self.state.withLock { $0.restoredAt } }

    /// The value of the item `clock`; empty for any other bucket.
    var encoded: [UInt8] { self.state.withLock { $0.run.isEmpty ? [] : Array("\($0.run) \($0.restoredAt)".utf8) } }

    /// Takes the value of the item, and returns the run of the server if that is another one.
    ///
    /// - Parameters:
    ///   - value: The value; empty if no process has recorded a run.
    ///   - host: The name of the server that has the bucket. The clients of other servers cannot tell its run.
    /// - Returns: The run to record.
    func read(_ value: some Collection<UInt8>, of host: String?) -> String? {
        let fields = String(decoding: value, as: UTF8.self).split(separator: " ")
        return self.state.withLock { state in
            if fields.count == 2, let time = UInt64(fields[1]) {
                state.run = String(fields[0])
                state.restoredAt = max(state.restoredAt, time)
            }
            guard let server = state.server, server.name == host ?? server.name else { return nil }
            if state.run.isEmpty { state.run = server.run }
            return state.run == server.run ? nil : server.run
        }
    }

    /// Records that the server has another run.
    func begin(_ run: String, at time: UInt64) {
        self.state.withLock { state in
            state.run = run
            state.restoredAt = max(state.restoredAt, time)
        }
    }
}
