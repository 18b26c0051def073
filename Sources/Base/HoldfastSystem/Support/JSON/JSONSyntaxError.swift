// SPDX-License-Identifier: Apache-2.0

/// Why bytes are not a JSON document.
@usableFromInline package struct JSONSyntaxError: Error {
    /// What is wrong.
    package enum Cause: Sendable, Hashable {
        case tooLong
        case tooDeep(limit: Int)
        case expectedValue
        case expectedName
        case expectedColon
        case expectedComma(orBracket: Character)
        case moreAfterValue
        case duplicateName(String)
        case expectedDigit
        case leadingZero
        case longExponent
        case infiniteNumber
        case invalidUTF8
        /// A control character in a string, or the end of the document in one.
        case controlCharacter
        case unknownEscape
        case expectedHexDigit
        case loneSurrogate
    }

    /// What is wrong.
    package let cause: Cause
    /// The offset of the byte that is wrong; for a number that is wrong as a whole, of the byte after it.
    package let offset: Int
    /// Whether the offset is the end of the document.
    package let isAtEnd: Bool
    /// The number of arrays and objects that are open there.
    package let depth: Int

    /// Whether the error is inside a string.
    package var isInString: Bool {
        [.invalidUTF8, .controlCharacter, .unknownEscape, .expectedHexDigit, .loneSurrogate].contains(self.cause)
    }

    /// The cause and the offset, without a full stop; never contains a part of the document.
    package var message: String {
        "\(self.isAtEnd && self.offset > 0 ? "the document ends too early" : self.reason), at byte \(self.offset)"
    }

    private var reason: String {
        switch self.cause {
        case .tooLong: "the document is longer than 4 GiB"
        case .tooDeep(let limit): "the document is nested more than \(limit) levels deep"
        case .expectedValue: "expected a value"
        case .expectedName: "expected the name of a property"
        case .expectedColon: "expected a colon"
        case .expectedComma(let bracket): "expected a comma or \"\(bracket)\""
        case .moreAfterValue: "there is more after the end of the value"
        case .duplicateName: "a name appears twice in an object"
        case .expectedDigit: "expected a digit"
        case .leadingZero: "a number starts with a superfluous zero"
        case .longExponent: "an exponent has more than \(JSONRules.maximumExponentDigits) digits"
        case .infiniteNumber: "a number is too large"
        case .invalidUTF8: "a string is not valid UTF-8"
        case .controlCharacter: "a string has a control character"
        case .unknownEscape: "a string has an unknown escape"
        case .expectedHexDigit: "expected a hexadecimal digit"
        case .loneSurrogate: "a string has half of a surrogate pair"
        }
    }
}
