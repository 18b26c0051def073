// SPDX-License-Identifier: Apache-2.0

/// The keys that a pattern with braces stands for, such as `product/{1..500}/{en,de}`.
///
/// Keys are made when they are needed, so a pattern takes no memory for them.
struct KeyPattern: Sendable {
    private enum Part: Sendable {
        case choices([String])
        /// Numbers, padded with zeros to a width.
        case numbers(ClosedRange<Int>, width: Int)

        var count: Int {
            switch self {
            case .choices(let choices): choices.count
            case .numbers(let range, _): range.clampedCount
            }
        }

        subscript(index: Int) -> String {
            switch self {
            case .choices(let choices): return choices[index]
            case .numbers(let range, let width):
                let digits = String(range.lowerBound + index)
                return String(repeating: "0", count: max(0, width - digits.count)) + digits
            }
        }
    }

    private var parts: [Part] = []

    /// Reads a pattern.
    ///
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument``.
    init(_ text: String) throws(CacheError) {
        var words = [""]
        var isInBraces = false
        var scalars = text.unicodeScalars.makeIterator()
        while let scalar = scalars.next() {
            switch scalar {
            case "\\": words[words.count - 1].unicodeScalars.append(scalars.next() ?? scalar)
            case "," where isInBraces: words.append("")
            case "{", "}":
                guard isInBraces == (scalar == "}") else { throw Self.mistake("a brace without its partner") }
                self.parts.append(isInBraces && words.count == 1 ? try Self.numbers(words[0]) : .choices(words))
                words = [""]
                isInBraces.toggle()
            case "*": throw Self.mistake("a *, but the keys of a source cannot be listed; .prefix(_:) lists a tier's")
            default: words[words.count - 1].unicodeScalars.append(scalar)
            }
        }
        guard !isInBraces else { throw Self.mistake("a brace without its partner") }
        self.parts.append(.choices(words))
    }

    /// The number of keys; `Int.max` for more.
    var count: Int {
        self.parts.reduce(1) { count, part in
            let product = count.multipliedReportingOverflow(by: part.count)
            return product.overflow ? .max : product.partialValue
        }
    }

    /// The text of a key; the last pair of braces changes fastest.
    subscript(index: Int) -> String {
        var rest = index
        var texts: [String] = []
        for part in self.parts.reversed() {
            texts.append(part[rest % part.count])
            rest /= part.count
        }
        return texts.reversed().joined()
    }

    private static func numbers(_ text: String) throws(CacheError) -> Part {
        let ends = text.split(separator: ".", omittingEmptySubsequences: false)
        guard ends.count == 3, ends[1].isEmpty, let first = Int(ends[0]), let last = Int(ends[2]), 0 <= first,
            first <= last
        else { throw Self.mistake("braces with neither choices, as in {en,de}, nor a rising range, as in {0..99}") }
        return .numbers(first...last, width: ends[0].hasPrefix("0") ? ends[0].count : 0)
    }

    private static func mistake(_ what: String) -> CacheError {
        CacheError(.invalidArgument, "the pattern of keys has \(what); a backslash makes the next character plain")
    }
}

extension ClosedRange where Bound: FixedWidthInteger {
    /// The number of elements; `Int.max` for more.
    var clampedCount: Int {
        let span = self.upperBound.subtractingReportingOverflow(self.lowerBound)
        return span.overflow ? .max : Swift.min(Int(clamping: span.partialValue), .max - 1) + 1
    }
}
