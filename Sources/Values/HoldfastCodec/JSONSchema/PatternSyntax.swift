// SPDX-License-Identifier: Apache-2.0

/// A part of a pattern.
indirect enum PatternTree {
    /// A position that a pattern asserts.
    enum Anchor: UInt8, Sendable {
        case start
        case end
        case wordBoundary
        case notWordBoundary
    }

    case characters(PatternCharacters)
    case sequence([PatternTree])
    case choice([PatternTree])
    /// A part that is repeated, without a maximum if that is `nil`.
    case repetition(PatternTree, Int, Int?)
    case anchor(Anchor)
    /// What must or must not follow or precede the current position.
    case lookaround(PatternTree, Lookaround)
}

/// The direction and sense of a lookahead or lookbehind.
struct Lookaround: Sendable {
    /// True for a lookahead, false for a lookbehind.
    let isAhead: Bool
    let isNegated: Bool
}

/// Why a pattern cannot be used.
struct PatternError: Error {
    let message: String
}

/// Reads the regular expressions of ECMA 262 as far as they can be matched in linear time: all but backreferences.
struct PatternSyntax {
    /// How many groups may be nested in each other.
    private static let maximumDepth = 64
    /// The largest number in a quantifier.
    private static let maximumCount = 10_000

    private let characters: [Unicode.Scalar]
    private var position = 0
    private var depth = 0

    private init(_ pattern: String) { self.characters = Array(pattern.unicodeScalars) }

    /// Reads a whole pattern.
    static func read(_ pattern: String) throws(PatternError) -> PatternTree {
        var syntax = PatternSyntax(pattern)
        let tree = try syntax.readChoice()
        if syntax.position < syntax.characters.count { throw syntax.error("a \")\" has no \"(\"") }
        return tree
    }

    private func error(_ reason: String) -> PatternError {
        PatternError(message: "\(reason), at character \(self.position)")
    }

    private var next: Unicode.Scalar? {
        self.position < self.characters.count ? self.characters[self.position] : nil
    }

    /// Skips a word if it stands at the current position.
    private mutating func skip(_ word: String) -> Bool {
        let word = word.unicodeScalars
        guard self.characters[self.position...].starts(with: word) else { return false }
        self.position += word.count
        return true
    }

    // MARK: - Structure

    private mutating func readChoice() throws(PatternError) -> PatternTree {
        var options = [try self.readSequence()]
        while self.skip("|") { options.append(try self.readSequence()) }
        return options.count == 1 ? options[0] : .choice(options)
    }

    private mutating func readSequence() throws(PatternError) -> PatternTree {
        var parts: [PatternTree] = []
        while let next = self.next, next != "|", next != ")" {
            let start = self.position
            let part = try self.readPart(next)
            guard let (minimum, maximum) = try self.readQuantifier() else {
                parts.append(part)
                continue
            }
            if case .anchor = part {
                self.position = start
                throw self.error("an anchor cannot be repeated")
            }
            parts.append(.repetition(part, minimum, maximum))
        }
        return parts.count == 1 ? parts[0] : .sequence(parts)
    }

    private mutating func readPart(_ next: Unicode.Scalar) throws(PatternError) -> PatternTree {
        switch next {
        case "(": return try self.readGroup()
        case "[": return .characters(try self.readSet())
        case "\\": return try self.readEscape()
        case "*", "+", "?": throw self.error("there is nothing to repeat")
        default: break
        }
        self.position += 1
        switch next {
        case ".": return .characters(.dot)
        case "^": return .anchor(.start)
        case "$": return .anchor(.end)
        default: return .characters(PatternCharacters(next.value))
        }
    }

    private mutating func readGroup() throws(PatternError) -> PatternTree {
        let start = self.position
        var lookaround: Lookaround?
        if self.skip("(?=") {
            lookaround = Lookaround(isAhead: true, isNegated: false)
        } else if self.skip("(?!") {
            lookaround = Lookaround(isAhead: true, isNegated: true)
        } else if self.skip("(?<=") {
            lookaround = Lookaround(isAhead: false, isNegated: false)
        } else if self.skip("(?<!") {
            lookaround = Lookaround(isAhead: false, isNegated: true)
        } else if self.skip("(?<") {
            let name = self.characters[self.position...].prefix { $0 != ">" }
            self.position += name.count
            guard !name.isEmpty, self.skip(">") else { throw self.error("the name of a group is not complete") }
        } else if !self.skip("(?:") {
            guard !self.skip("(?") else { throw self.error("a group starts with an unknown \"(?\"") }
            self.position += 1
        }
        self.depth += 1
        guard self.depth <= Self.maximumDepth else { throw self.error("the groups are nested too deeply") }
        let content = try self.readChoice()
        self.depth -= 1
        guard self.skip(")") else {
            self.position = start
            throw self.error("a \"(\" has no \")\"")
        }
        return lookaround.map { .lookaround(content, $0) } ?? content
    }

    // MARK: - Quantifiers

    private mutating func readQuantifier() throws(PatternError) -> (minimum: Int, maximum: Int?)? {
        var quantifier: (minimum: Int, maximum: Int?)?
        if self.skip("*") {
            quantifier = (0, nil)
        } else if self.skip("+") {
            quantifier = (1, nil)
        } else if self.skip("?") {
            quantifier = (0, 1)
        } else if self.next == "{" {
            quantifier = try self.readCounts()
        }
        // Whether a quantifier is lazy changes what is found, not whether something is found.
        if quantifier != nil { _ = self.skip("?") }
        return quantifier
    }

    /// Reads `{2}`, `{2,}` or `{2,3}`; another `{` stands for itself.
    private mutating func readCounts() throws(PatternError) -> (minimum: Int, maximum: Int?)? {
        let start = self.position
        self.position += 1
        guard let minimum = try self.readCount() else {
            self.position = start
            return nil
        }
        var maximum: Int? = minimum
        if self.skip(",") { maximum = try self.readCount() }
        guard self.skip("}") else {
            self.position = start
            return nil
        }
        if let maximum, maximum < minimum { throw self.error("the numbers of a quantifier are in the wrong order") }
        return (minimum, maximum)
    }

    private mutating func readCount() throws(PatternError) -> Int? {
        var count: Int?
        while let next = self.next, ("0"..."9").contains(next) {
            count = (count ?? 0) * 10 + Int(next.value - 0x30)
            if let count, count > Self.maximumCount { throw self.error("a quantifier is above \(Self.maximumCount)") }
            self.position += 1
        }
        return count
    }

    // MARK: - Characters

    private mutating func readEscape() throws(PatternError) -> PatternTree {
        if self.skip("\\b") { return .anchor(.wordBoundary) }
        if self.skip("\\B") { return .anchor(.notWordBoundary) }
        let start = self.position
        self.position += 1
        if let next = self.next, ("1"..."9").contains(next) || next == "k" {
            self.position = start
            throw self.error("backreferences are not supported")
        }
        return .characters(try self.readEscapedSet())
    }

    /// Reads what stands behind a backslash, in a set or outside of one.
    private mutating func readEscapedSet() throws(PatternError) -> PatternCharacters {
        guard let next = self.next else { throw self.error("the pattern ends with a backslash") }
        if let set = PatternCharacters(escape: next) {
            self.position += 1
            return set
        }
        if next == "p" || next == "P" { return try self.readProperty() }
        return PatternCharacters(try self.readEscapedCharacter(next))
    }

    private mutating func readProperty() throws(PatternError) -> PatternCharacters {
        let isNegated = self.next == "P"
        self.position += 1
        guard self.skip("{") else { throw self.error("expected a \"{\"") }
        let name = self.characters[self.position...].prefix { $0 != "}" }
        var property = ""
        property.unicodeScalars.append(contentsOf: name)
        var set = PatternCharacters()
        if property == "ASCII" {
            set = isNegated ? PatternCharacters(outside: [0...0x7f]) : PatternCharacters(outside: [0x80...0x10ffff])
        } else {
            guard let categories = PatternCategory.bits(named: property) else {
                throw self.error("the character property \(JSONExcerpt.quoted(property)) is not supported")
            }
            set.insert(categories: isNegated ? ~categories : categories)
        }
        self.position += name.count
        guard self.skip("}") else { throw self.error("expected a \"}\"") }
        return set
    }

    private mutating func readEscapedCharacter(_ next: Unicode.Scalar) throws(PatternError) -> UInt32 {
        self.position += 1
        switch next {
        case "t": return 0x09
        case "n": return 0x0a
        case "v": return 0x0b
        case "f": return 0x0c
        case "r": return 0x0d
        case "0": return 0
        case "x": return try self.readHexadecimal(digits: 2)
        case "u": return try self.readCodePoint()
        case "c":
            guard let letter = self.next, letter.properties.isAlphabetic, letter.isASCII else {
                throw self.error("expected a letter")
            }
            self.position += 1
            return letter.value % 32
        default:
            guard !next.isASCII || !PatternCharacters.isWord(UInt8(next.value)) || next == "_" else {
                self.position -= 1
                throw self.error("\"\\\(next)\" is not known")
            }
            return next.value
        }
    }

    private mutating func readHexadecimal(digits: Int) throws(PatternError) -> UInt32 {
        var value: UInt32 = 0
        for _ in 0..<digits {
            guard let next = self.next, let digit = Character(next).hexDigitValue else {
                throw self.error("expected a hexadecimal digit")
            }
            value = value << 4 | UInt32(digit)
            self.position += 1
        }
        return value
    }

    /// Reads `\u{1F600}`, `\u00e4`, or a pair of surrogates, from behind the `u`.
    private mutating func readCodePoint() throws(PatternError) -> UInt32 {
        if self.skip("{") {
            let count = self.characters[self.position...].prefix { $0 != "}" }.count
            guard (1...8).contains(count) else { throw self.error("expected a code point") }
            let value = try self.readHexadecimal(digits: count)
            guard self.skip("}"), value <= 0x10ffff else { throw self.error("expected a code point") }
            return value
        }
        let value = try self.readHexadecimal(digits: 4)
        guard 0xd800...0xdbff ~= value, self.skip("\\u") else { return value }
        let low = try self.readHexadecimal(digits: 4)
        guard 0xdc00...0xdfff ~= low else { throw self.error("half of a surrogate pair stands alone") }
        return 0x10000 + (value - 0xd800) << 10 + (low - 0xdc00)
    }

    /// Reads a set in brackets.
    private mutating func readSet() throws(PatternError) -> PatternCharacters {
        let start = self.position
        self.position += 1
        let isNegated = self.skip("^")
        var set = PatternCharacters()
        while let next = self.next, next != "]" {
            let (part, first) = try self.readSetPart()
            guard self.next == "-", self.position + 1 < self.characters.count,
                self.characters[self.position + 1] != "]"
            else {
                set.formUnion(part)
                continue
            }
            self.position += 1
            let (_, last) = try self.readSetPart()
            guard let first, let last, first <= last else { throw self.error("a range of characters is not valid") }
            set.insert(first...last)
        }
        guard self.skip("]") else {
            self.position = start
            throw self.error("a \"[\" has no \"]\"")
        }
        if isNegated { set.negate() }
        return set
    }

    /// Reads one character, or a set such as `\d`, which has no single character.
    private mutating func readSetPart() throws(PatternError) -> (set: PatternCharacters, character: UInt32?) {
        guard let next = self.next else { throw self.error("a \"[\" has no \"]\"") }
        self.position += 1
        guard next == "\\" else { return (PatternCharacters(next.value), next.value) }
        guard let escape = self.next else { throw self.error("the pattern ends with a backslash") }
        if self.skip("b") { return (PatternCharacters(0x08), 0x08) }
        if escape == "p" || escape == "P" || PatternCharacters(escape: escape) != nil {
            return (try self.readEscapedSet(), nil)
        }
        let character = try self.readEscapedCharacter(escape)
        return (PatternCharacters(character), character)
    }
}
