// SPDX-License-Identifier: Apache-2.0

/// What a reader of JSON requires beyond RFC 8259, and what it records.
///
/// All readers refuse a byte order mark, invalid UTF-8 and half of a surrogate pair.
@usableFromInline package struct JSONRules: Sendable {
    /// When two members of an object have the same name.
    package enum NameComparison: Sendable {
        /// When the names are written with the same bytes.
        case asWritten
        /// When the names are equal as Swift strings, after their escapes are decoded.
        case asStrings
    }

    /// Which numbers are accepted.
    package enum Numbers: Sendable {
        /// Those with at most ``JSONRules/maximumExponentDigits`` in the exponent, so that no sum of exponents overflows.
        case shortExponent
        /// Those that are not too large for a `Double`. Some parsers read others as infinity, and some reject them.
        case finite
        /// All.
        case all
    }

    /// The limit of ``Numbers/shortExponent``.
    package static let maximumExponentDigits = 15

    /// How many arrays and objects may be nested in each other.
    package var maximumDepth: Int
    /// Whether an empty array or object counts as a level.
    package var countsEmptyContainers = true
    /// How names are compared to refuse duplicates; `nil` accepts duplicates.
    package var uniqueNames: NameComparison?
    /// Which numbers are accepted.
    package var numbers = Numbers.shortExponent
    /// Whether ``JSONDocument/ranges`` is filled.
    package var recordsRanges = false

    /// Creates rules that limit only the depth and the exponents.
    package init(maximumDepth: Int) { self.maximumDepth = maximumDepth }
}
