// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
package import HoldfastRedisClient
package import HoldfastTiers
import Synchronization

/// Lets a write that is sent twice recognise the entry of its first copy.
///
/// A write with a fencing token is known by that. Any other stores an id in place of its base version, which only counts
/// between two tokens. The id has 16 digits: 9, the last 7 digits of the expected version, and 8 random ones.
/// That of an unconditional write begins with 89999999.
package struct WriteID: Sendable {
    private static let lowest: UInt64 = 9_000_000_000_000_000
    private static let randoms: UInt64 = 100_000_000

    /// The number to store as the base version; 0 if the write has no id.
    package let number: UInt64
    private let condition: TierWrite.Condition
    private let token: UInt64
    private let isExpendable: Bool

    /// Returns the argument of the script for each copy of a write: the version from which an entry must stay, or 0.
    package typealias Guard = @Sendable (ExecutionWindow) -> Int64

    /// The end of a write.
    package struct Outcome: Sendable {
        /// The last answer of the server.
        package let answer: RedisClient.Answer
        /// What it means; `nil` if it cannot be read.
        package let reply: TierWriteReply?
    }

    /// Creates the id of a write.
    package init(of write: TierWrite) {
        (self.condition, self.token, self.isExpendable) = (write.condition, write.token, write.purpose == .expendable)
        let start: UInt64? =
            switch write.condition {
            case _ where write.token != 0: nil
            case .version(let expected): Self.lowest + expected % 10_000_000 * Self.randoms
            case .always: write.purpose != .expendable ? Self.lowest - Self.randoms : nil
            }
        self.number = start.map { $0 + .random(in: 0..<Self.randoms) } ?? 0
    }

    /// Sends the write, so that a second copy of an unconditional one does not replace what others made of the first.
    ///
    /// - Throws: The error of the call, or ``LockError`` if it is unknown whether the write has taken effect.
    package func send(
        _ call: (@escaping Guard) async throws(LockError) -> RedisClient.Answer
    ) async throws(LockError) -> Outcome {
        while true {
            let starts = Mutex<[UInt64]>([])
            let answer = try await call { window in
                guard self.condition == .always, self.number != 0 else { return 0 }
                return starts.withLock { starts in
                    defer { starts.append(window.start) }
                    return Int64(clamping: starts.first ?? 0)
                }
            }
            let reply = try self.reply(to: answer)
            // The guard may have refused the write although the server had not run the earlier copy.
            if case .refused? = reply, !answer.isRepeat, starts.withLock({ $0.count > 1 }) { continue }
            return Outcome(answer: answer, reply: reply)
        }
    }

    /// Reads the answer of a script that writes: 1 and the new version, or 0 and version, token and base of the entry.
    ///
    /// - Returns: The reply to the write; `nil` if the answer has another form.
    /// - Throws: ``LockError`` if an earlier copy may have been written and replaced since. A refusal would make the
    ///   caller apply its change a second time.
    private func reply(to answer: RedisClient.Answer) throws(LockError) -> TierWriteReply? {
        guard let parts = answer.reply.elements, parts.count >= 2, let version = parts[1].version else { return nil }
        if parts[0] == .integer(1) { return .written(version: version) }
        guard answer.isRepeat else { return .refused(version: version) }
        let numbers = parts.dropFirst(2).compactMap { $0.text.flatMap { UInt64($0) } }
        guard numbers.count == 2 else { return nil }
        let (token, base) = (numbers[0], numbers[1])
        guard case .version(let expected) = self.condition else {
            guard base == self.number else { throw Self.unknownOutcome }
            return .written(version: version)
        }
        let isUnchanged = version == expected
        let isOwn = self.token == 0 ? base == self.number : token == self.token && base <= expected
        if isOwn, !isUnchanged { return .written(version: version) }
        // Another write has replaced the expected version itself, so no copy of this one has.
        let isBeaten = base == expected && version != 0 || base / Self.randoms == self.number / Self.randoms
        guard isUnchanged || isBeaten || self.token != 0 || self.isExpendable else { throw Self.unknownOutcome }
        return .refused(version: version)
    }

    private static let unknownOutcome = LockError(
        .storeUnavailable,
        "the reply to a write was lost, and the entry has changed since; the write may have taken effect"
    )
}
