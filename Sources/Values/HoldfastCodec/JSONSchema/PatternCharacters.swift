// SPDX-License-Identifier: Apache-2.0

/// The set of characters that one atom of a pattern accepts.
struct PatternCharacters: Sendable {
    /// The accepted ASCII characters, one bit each.
    private var low: UInt64 = 0
    private var high: UInt64 = 0
    /// The accepted ranges of other characters.
    private var ranges: [ClosedRange<UInt32>] = []
    /// The accepted general categories of other characters, one bit each.
    private var categories: UInt32 = 0
    /// Whether all other characters are accepted instead.
    private(set) var isNegated = false

    private static let lastCodePoint: UInt32 = 0x10ffff

    init() {}

    init(_ character: UInt32) { self.insert(character...character) }

    /// The characters between sorted ranges that do not touch.
    init(outside ranges: [ClosedRange<UInt32>]) {
        var start: UInt32 = 0
        for range in ranges {
            if range.lowerBound > start { self.insert(start...(range.lowerBound - 1)) }
            start = range.upperBound + 1
        }
        if start <= Self.lastCodePoint { self.insert(start...Self.lastCodePoint) }
    }

    @inline(__always)
    func contains(_ character: UInt32) -> Bool {
        if character < 64 { return (self.low >> UInt64(character) & 1 == 1) != self.isNegated }
        if character < 128 { return (self.high >> UInt64(character - 64) & 1 == 1) != self.isNegated }
        return self.containsOther(character) != self.isNegated
    }

    private func containsOther(_ character: UInt32) -> Bool {
        for range in self.ranges where range.contains(character) { return true }
        guard self.categories != 0, let scalar = Unicode.Scalar(character) else { return false }
        return self.categories & PatternCategory.bit(of: scalar) != 0
    }

    mutating func insert(_ range: ClosedRange<UInt32>) {
        for character in range.lowerBound..<max(range.lowerBound, min(range.upperBound + 1, 128)) {
            if character < 64 { self.low |= 1 << UInt64(character) } else { self.high |= 1 << UInt64(character - 64) }
        }
        if range.upperBound >= 128 { self.ranges.append(max(range.lowerBound, 128)...range.upperBound) }
    }

    mutating func insert(categories: UInt32) {
        self.categories |= categories
        for character in UInt8(0)..<128 where categories & PatternCategory.bit(of: Unicode.Scalar(character)) != 0 {
            self.insert(UInt32(character)...UInt32(character))
        }
    }

    /// Inserts a set that is not negated.
    mutating func formUnion(_ other: PatternCharacters) {
        self.low |= other.low
        self.high |= other.high
        self.ranges += other.ranges
        self.categories |= other.categories
    }

    mutating func negate() { self.isNegated.toggle() }

    // MARK: - Sets with a name

    private static let digitRanges: [ClosedRange<UInt32>] = [0x30...0x39]
    private static let wordRanges: [ClosedRange<UInt32>] = [0x30...0x39, 0x41...0x5a, 0x5f...0x5f, 0x61...0x7a]
    private static let spaceRanges: [ClosedRange<UInt32>] = [
        0x09...0x0d, 0x20...0x20, 0xa0...0xa0, 0x1680...0x1680, 0x2000...0x200a, 0x2028...0x2029, 0x202f...0x202f,
        0x205f...0x205f, 0x3000...0x3000, 0xfeff...0xfeff,
    ]

    /// What a dot accepts: all but the ends of lines.
    static let dot = PatternCharacters(outside: [0x0a...0x0a, 0x0d...0x0d, 0x2028...0x2029])

    /// The set of `\d`, `\w`, `\s`, `\D`, `\W` or `\S`.
    init?(escape: Unicode.Scalar) {
        let ranges: [ClosedRange<UInt32>]
        switch escape {
        case "d", "D": ranges = Self.digitRanges
        case "w", "W": ranges = Self.wordRanges
        case "s", "S": ranges = Self.spaceRanges
        default: return nil
        }
        if escape.value < 0x61 {
            self.init(outside: ranges)
        } else {
            self.init()
            for range in ranges { self.insert(range) }
        }
    }

    /// Whether a character belongs to a word for `\b`.
    static func isWord(_ byte: UInt8) -> Bool { self.wordRanges.contains { $0.contains(UInt32(byte)) } }
}

/// The general categories of Unicode by their names in patterns.
enum PatternCategory {
    private static let names: [(short: String, long: String, category: Unicode.GeneralCategory)] = [
        ("Lu", "Uppercase_Letter", .uppercaseLetter), ("Ll", "Lowercase_Letter", .lowercaseLetter),
        ("Lt", "Titlecase_Letter", .titlecaseLetter), ("Lm", "Modifier_Letter", .modifierLetter),
        ("Lo", "Other_Letter", .otherLetter), ("Mn", "Nonspacing_Mark", .nonspacingMark),
        ("Mc", "Spacing_Mark", .spacingMark), ("Me", "Enclosing_Mark", .enclosingMark),
        ("Nd", "Decimal_Number", .decimalNumber), ("Nl", "Letter_Number", .letterNumber),
        ("No", "Other_Number", .otherNumber), ("Pc", "Connector_Punctuation", .connectorPunctuation),
        ("Pd", "Dash_Punctuation", .dashPunctuation), ("Ps", "Open_Punctuation", .openPunctuation),
        ("Pe", "Close_Punctuation", .closePunctuation), ("Pi", "Initial_Punctuation", .initialPunctuation),
        ("Pf", "Final_Punctuation", .finalPunctuation), ("Po", "Other_Punctuation", .otherPunctuation),
        ("Sm", "Math_Symbol", .mathSymbol), ("Sc", "Currency_Symbol", .currencySymbol),
        ("Sk", "Modifier_Symbol", .modifierSymbol), ("So", "Other_Symbol", .otherSymbol),
        ("Zs", "Space_Separator", .spaceSeparator), ("Zl", "Line_Separator", .lineSeparator),
        ("Zp", "Paragraph_Separator", .paragraphSeparator), ("Cc", "Control", .control), ("Cf", "Format", .format),
        ("Cs", "Surrogate", .surrogate), ("Co", "Private_Use", .privateUse), ("Cn", "Unassigned", .unassigned),
    ]
    private static let groups = [
        "Letter": "L", "Mark": "M", "Number": "N", "Punctuation": "P", "Symbol": "S", "Separator": "Z", "Other": "C",
        "digit": "Nd", "punct": "P", "Combining_Mark": "M", "cntrl": "Cc",
    ]
    private static let bits = Dictionary(
        uniqueKeysWithValues: Self.names.enumerated().map { ($0.element.category, UInt32(1) << UInt32($0.offset)) }
    )

    static func bit(of scalar: Unicode.Scalar) -> UInt32 { self.bits[scalar.properties.generalCategory] ?? 0 }

    /// The bits of a category or a group of categories, such as `Lu`, `Letter` or `gc=L`.
    static func bits(named property: String) -> UInt32? {
        var name = property
        for prefix in ["gc=", "General_Category="] where property.hasPrefix(prefix) {
            name = String(property.dropFirst(prefix.count))
        }
        if name == "Any" { return (1 << UInt32(self.names.count)) - 1 }
        name = self.groups[name] ?? name
        var bits: UInt32 = 0
        for (index, entry) in self.names.enumerated()
        where entry.short == name || entry.long == name || name.count == 1 && entry.short.hasPrefix(name) {
            bits |= 1 << UInt32(index)
        }
        return bits == 0 ? nil : bits
    }
}
