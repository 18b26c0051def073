// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The result of asking one Sentinel for the master.
package enum SentinelAnswer: Sendable, Hashable {
    /// The Sentinel reported the master.
    case knows(MasterReport)
    /// The Sentinel knows no master of this name.
    case knowsNone
    /// The Sentinel did not reply.
    case silent
    /// The server is not a Sentinel.
    case stranger
    /// The Sentinel refused the client, for example because of a wrong password; contains its message.
    case refuses(String)

    /// Creates an answer from the reply or error.
    init(_ result: Result<MasterReport?, LockError>) {
        switch result {
        case .success(let report?): self = .knows(report)
        case .success(nil): self = .knowsNone
        case .failure(let error):
            guard let line = error.underlying as? RedisErrorLine else {
                self = error.code == .storeUnavailable ? .silent : .refuses(error.message)
                return
            }
            if line.advice.contains("No such master") {
                self = .knowsNone
            } else if line.advice.contains("unknown command") {
                self = .stranger
            } else {
                self = .refuses(error.message)
            }
        }
    }

    /// The report, if there is one.
    var report: MasterReport? { if case .knows(let report) = self { report } else { nil } }

    /// Returns a message that explains why the master is unknown.
    ///
    /// - Parameters:
    ///   - answers: The answers, none of which contains a report.
    ///   - name: The name of the master.
    /// - Returns: A sentence without a full stop.
    package static func sentence(_ answers: [SentinelAnswer], name: String) -> String {
        let count = answers.count
        let silent = answers.count { $0 == .silent }
        let strangers = answers.count { $0 == .stranger }
        if silent == count {
            return count == 1 ? "the Sentinel does not answer" : "none of the \(count) Sentinels answers"
        }
        if strangers == count {
            return "what answers \(count == 1 ? "there" : "at the \(count) addresses") is no Sentinel"
        }
        var parts: [String] = []
        if silent > 0 { parts.append("\(silent) \(silent == 1 ? "does" : "do") not answer") }
        if strangers > 0 { parts.append("\(strangers) \(strangers == 1 ? "is" : "are") no Sentinel") }
        for case .refuses(let words) in answers {
            parts.append(words)
            break
        }
        let whom = count == 1 ? "the Sentinel knows no" : "none of \(count) Sentinels knows a"
        return "\(whom) master named \(name)\(parts.isEmpty ? "" : "; \(parts.joined(separator: ", "))")"
    }
}
