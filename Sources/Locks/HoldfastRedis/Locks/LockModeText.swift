// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedisClient

/// The text form of modes and request options in the scripts, which `acquire.lua` describes.
enum LockModeText {
    /// Returns the text of a mode: `x`, `s`, `u` or `pN`.
    static func text(of mode: LockMode) -> String {
        switch mode {
        case .exclusive: "x"
        case .shared: "s"
        case .update: "u"
        case .permit(of: let count): "p\(count)"
        }
    }

    /// Parses a mode; `nil` if the text is invalid.
    static func mode(_ text: String) -> LockMode? {
        switch text {
        case "x": return .exclusive
        case "s": return .shared
        case "u": return .update
        default:
            guard text.hasPrefix("p"), let count = Int(text.dropFirst()), count >= 1 else { return nil }
            return .permit(of: count)
        }
    }

    /// Writes the options of a request as a part of a command.
    static func write(
        optionsOf request: LockRequest,
        as attempt: LockCommands.Attempt,
        to encoder: inout CommandEncoder
    ) {
        let queues = attempt.queues
        let isPlain = request.mode == .exclusive && request.priority == 0
        let mode = Self.text(of: request.mode)
        let holding = request.holding.isEmpty ? "" : Self.text(of: request.holding)
        let count = request.waitersInProcess.map { String($0, radix: 16) } ?? ""
        encoder.part(textBytes: mode.utf8.count + holding.utf8.count + count.utf8.count, numbers: 11) { part in
            part.character(isPlain ? (queues ? "q" : "f") : (queues ? "Q" : "F"))
            part.decimal(request.waitLimit.map { max(1, $0.millisecondsRoundedUp) } ?? 0)
            part.character("|")
            part.decimal(max(1, request.claimTimeout.millisecondsRoundedUp))
            part.character("|")
            part.decimal(LockScripts.headStart * Int64(request.priority))
            part.character("|")
            switch request.fairness {
            case .barging: part.character("b")
            case .fair: part.character(attempt.isVote ? "m" : request.acceptsUnasked ? "d" : "f")
            }
            part.text(mode)
            part.character(":")
            part.text(holding)
            if !count.isEmpty { part.text(count) }
            guard request.waited > .zero else { return }
            part.character("@")
            part.decimal(request.waited.nanoseconds / 1000)
        }
    }

    /// Returns references as one text without separators, and omits invalid ones.
    static func text(of references: [String]) -> String {
        references.filter { $0.utf8.count == 8 && $0.utf8.allSatisfy(Self.isHexDigit) }.joined()
    }

    /// Parses a list of references.
    static func references(_ text: String) -> [String] {
        let bytes = Array(text.utf8)
        return stride(from: 0, through: bytes.count - 8, by: 8).map {
            String(decoding: bytes[$0..<($0 + 8)], as: UTF8.self)
        }
    }

    /// Parses the number of waiters that follows a list of references, and is shorter than one of them.
    static func waitersInProcess(_ text: String) -> Int? { Int(text.suffix(text.utf8.count % 8), radix: 16) }

    private static func isHexDigit(_ byte: UInt8) -> Bool {
        (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(byte) || (UInt8(ascii: "a")...UInt8(ascii: "f")).contains(byte)
    }
}
