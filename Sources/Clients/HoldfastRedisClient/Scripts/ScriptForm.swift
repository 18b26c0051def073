// SPDX-License-Identifier: Apache-2.0

import NIOCore
import Synchronization

/// How an attempt of a command names its script.
///
/// When a server has lost its scripts, all commands in flight get `NOSCRIPT`. The first repeat brings the text, and the
/// others follow it on the same connection with the hash.
enum ScriptForm: Sendable {
    case hash
    /// The text, unless the connection has carried it since the attempt that has failed.
    case textOnce(SentScripts, since: NIODeadline)
    /// The text, because the hash has failed twice, as behind a proxy with several servers.
    case text

    /// Returns the form for the repeat of an attempt that has got `NOSCRIPT`; `nil` if that had the text.
    func next(on connection: CommandConnection, afterAttemptAt time: NIODeadline) -> ScriptForm? {
        switch self {
        case .hash: .textOnce(connection.sentScripts, since: time)
        case .textOnce: .text
        case .text: nil
        }
    }

    /// Returns whether the command that is written now has to contain the text of a script.
    func needsText(of script: RedisScript) -> Bool {
        guard case .textOnce(let sent, let since) = self else { return true }
        return sent.times.withLock { times in
            if let last = times[script.hash], last > since { return false }
            times[script.hash] = .now()
            return true
        }
    }
}

/// When a connection has last carried the text of each script, by its hash.
final class SentScripts: Sendable {
    fileprivate let times = Mutex<[String: NIODeadline]>([:])
}
