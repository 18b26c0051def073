// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// Tests whether one server has all keys.
///
/// A proxy that distributes keys over several servers, such as Envoy, sends a script to the server of its
/// first key. A script for several locks would then change some of them on the wrong server, and two clients could hold
/// the same lock. A node of a cluster refuses such a script.
///
/// The probe writes several keys with one script, and then reads each of them alone. With two servers behind a proxy,
/// it finds all keys by chance once in 32,768 times. The type is a pure value without side effects.
package struct KeyspaceProbe: Sendable {
    /// The distribution of keys.
    package enum Finding: Sendable, Hashable {
        /// One server has all keys, so one script call can be about several locks.
        case together
        /// The keys are on several servers, so each lock needs its own call.
        case scattered
        /// That may be so, but the server or the permissions of the user do not tell.
        case apart
        /// The server could not answer.
        case unknown
    }

    private static let count = 16
    /// The time to live of the keys if they cannot be deleted, in milliseconds.
    private static let ttl = "10000"
    private static let script = "for i = 1, #KEYS do redis.call('SET', KEYS[i], ARGV[1], 'PX', ARGV[2]) end"

    private let keys: [String]
    private let value: String

    /// Creates a probe with random keys.
    ///
    /// - Parameter prefix: The prefix of the keys of all locks, because the user may have no permission for others.
    package init(prefix: String) {
        var generator = SystemRandomNumberGenerator()
        self.value = Hex.text(of: generator.next())
        self.keys = (0..<Self.count).map { _ in "hf:{\(prefix)\(Hex.text(of: generator.next()))}:p" }
    }

    /// The commands, which must be sent with no others in between.
    package var commands: [CommandRequest] {
        let write = ["EVAL", Self.script, String(self.keys.count)] + self.keys + [self.value, Self.ttl]
        return [.strings(write)] + self.keys.map { .strings(["GET", $0]) } + [.strings(["DEL"] + self.keys)]
    }

    /// Returns the result for the replies.
    package func finding(_ outcomes: [Result<RedisReply, LockError>]) -> Finding {
        let replies = outcomes.compactMap { try? $0.get() }
        guard replies.count == self.keys.count + 2 else { return .unknown }
        for case .error(let line) in replies where RedisErrorLine(line).kind == "MOVED" { return .scattered }
        if case .error(let line) = replies[0] {
            // Other errors may be temporary.
            return ["ERR", "NOPERM", "CROSSSLOT", "ASK"].contains(RedisErrorLine(line).kind)
                ? .apart : .unknown
        }
        let values = replies[1...self.keys.count]
        if values.contains(.null) { return .scattered }
        return values.allSatisfy { $0.text == self.value } ? .together : .apart
    }
}
