// SPDX-License-Identifier: Apache-2.0

/// A key that a user pressed.
package enum TerminalKey: Sendable, Hashable {
    /// A key that writes a character.
    case character(Character)
    /// An arrow, or a key that moves by a page or to an end.
    case up, down, pageUp, pageDown, home, end
    /// Keys with a function of their own.
    case enter, escape, backspace
    /// A function key, from 1.
    case function(Int)
}

/// Reads keys from the bytes that a terminal sends.
package struct TerminalKeyReader: Sendable {
    /// The sequences after an escape character, as xterm, the Linux console and tmux send them.
    private static let sequences: [String: TerminalKey] = [
        "[A": .up, "[B": .down, "OA": .up, "OB": .down, "[5~": .pageUp, "[6~": .pageDown,
        "[H": .home, "[F": .end, "OH": .home, "OF": .end, "[1~": .home, "[4~": .end, "[7~": .home, "[8~": .end,
        "OP": .function(1), "OQ": .function(2), "OR": .function(3),
        "[11~": .function(1), "[12~": .function(2), "[13~": .function(3),
        "[[A": .function(1), "[[B": .function(2), "[[C": .function(3),
    ]

    /// The beginning of a sequence or a character whose end has not arrived yet.
    private var pending: [UInt8] = []

    /// Creates a reader.
    package init() {}

    /// Reads the keys in some bytes.
    ///
    /// - Parameter bytes: What arrived since the last call. When nothing arrived, an escape character that waits for the
    ///   rest of a sequence was the escape key.
    /// - Returns: The keys. Sequences that have no meaning here are left out.
    package mutating func keys(in bytes: [UInt8]) -> [TerminalKey] {
        var rest = (self.pending + bytes)[...]
        self.pending = []
        var keys: [TerminalKey] = []
        while let first = rest.first {
            if first == 0x1B {
                guard let length = Self.sequenceLength(rest.dropFirst()) else {
                    if bytes.isEmpty { return keys + [.escape] }
                    self.pending = Array(rest)
                    return keys
                }
                let name = String(decoding: rest.dropFirst().prefix(length), as: UTF8.self)
                rest = rest.dropFirst(1 + length)
                if length == 0 { keys.append(.escape) } else if let key = Self.sequences[name] { keys.append(key) }
                continue
            }
            let length = Self.characterLength(first)
            guard rest.count >= length else {
                if !bytes.isEmpty { self.pending = Array(rest) }
                return keys
            }
            let character = Character(String(decoding: rest.prefix(length), as: UTF8.self).prefix(1).description)
            rest = rest.dropFirst(length)
            switch first {
            case 0x0A, 0x0D: keys.append(.enter)
            case 0x08, 0x7F: keys.append(.backspace)
            case 0x00..<0x20: break
            default: keys.append(.character(character))
            }
        }
        return keys
    }

    /// The length of a sequence after its escape character; 0 if none begins there, `nil` if its end is missing.
    private static func sequenceLength(_ bytes: ArraySlice<UInt8>) -> Int? {
        guard let kind = bytes.first else { return nil }
        if kind == UInt8(ascii: "O") { return bytes.count >= 2 ? 2 : nil }
        guard kind == UInt8(ascii: "[") else { return 0 }
        // The Linux console sends two brackets before the letter of a function key.
        let start = bytes.dropFirst().first == UInt8(ascii: "[") ? 2 : 1
        return bytes.dropFirst(start).firstIndex { (0x40...0x7E).contains($0) }.map { $0 - bytes.startIndex + 1 }
    }

    /// The number of bytes of a character in UTF-8.
    private static func characterLength(_ first: UInt8) -> Int {
        switch first {
        case 0xC2...0xDF: 2
        case 0xE0...0xEF: 3
        case 0xF0...0xF4: 4
        default: 1
        }
    }
}
