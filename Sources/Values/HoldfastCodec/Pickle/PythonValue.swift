// SPDX-License-Identifier: Apache-2.0

public import HoldfastSystem

/// A value of plain Python data, as a pickle describes it.
///
/// Literals make the usual types: `["name": "a", "sizes": [1, 2.5], "parent": nil]`.
public enum PythonValue: Hashable, Sendable {
    /// `None`.
    case none
    /// `True` or `False`.
    case bool(Bool)
    /// An `int` of at most 64 bits.
    case int(Int)
    /// An `int` of more than 64 bits.
    case largeInt(PythonLargeInteger)
    /// A `float`.
    case float(Double)
    /// A `str`.
    case text(String)
    /// `bytes` or a `bytearray`.
    case bytes([UInt8])
    /// A `list`.
    case list([PythonValue])
    /// A `tuple`.
    case tuple([PythonValue])
    /// A `dict`, `OrderedDict` or `defaultdict`.
    case dictionary(PythonDictionary)
    /// A `set`.
    case set(PythonSet)
    /// A `frozenset`.
    case frozenset(PythonSet)
    /// A `datetime`, with or without an offset from UTC.
    indirect case datetime(PythonDateTime)
    /// A `date`.
    case date(PythonDate)
    /// A `time`, with or without an offset from UTC.
    indirect case time(PythonTime)
    /// A `timedelta`.
    case timedelta(PythonTimeDelta)
    /// A `Decimal`.
    case decimal(PythonDecimal)
    /// A `UUID`.
    case uuid(UUID)

    /// Creates an integer.
    ///
    /// - Parameter integer: The integer.
    public init(_ integer: some BinaryInteger) {
        if let small = Int(exactly: integer) {
            self = .int(small)
            return
        }
        let words = integer.words.flatMap { word in (0..<8).map { UInt8(truncatingIfNeeded: word >> ($0 * 8)) } }
        // The words of an unsigned integer have no room for the sign.
        let sign: [UInt8] = integer < 0 ? [0xFF] : [0]
        self = PythonLargeInteger(littleEndianBytes: words + sign).map(Self.largeInt) ?? .none
    }
}

// MARK: - Access

extension PythonValue {
    /// Whether this is `None`.
    public var isNone: Bool { self == .none }

    /// The truth value, if this is one.
    public var bool: Bool? { if case .bool(let value) = self { value } else { nil } }

    /// The integer, if this is one of at most 64 bits.
    public var int: Int? { if case .int(let value) = self { value } else { nil } }

    /// The number as a `Double`, if this is a `float` or an integer of at most 64 bits.
    public var double: Double? {
        switch self {
        case .float(let value): value
        case .int(let value): Double(value)
        default: nil
        }
    }

    /// The text, if this is one.
    public var text: String? { if case .text(let value) = self { value } else { nil } }

    /// The bytes, if these are some.
    public var bytes: [UInt8]? { if case .bytes(let value) = self { value } else { nil } }

    /// The elements of a list, tuple or set.
    public var elements: [PythonValue]? {
        switch self {
        case .list(let elements), .tuple(let elements): elements
        case .set(let elements), .frozenset(let elements): Array(elements)
        default: nil
        }
    }

    /// The pairs, if this is a dictionary.
    public var dictionary: PythonDictionary? { if case .dictionary(let value) = self { value } else { nil } }

    /// The value of a key, if this is a dictionary that has it.
    ///
    /// - Parameter key: The key.
    public subscript(key: PythonValue) -> PythonValue? { self.dictionary?[key] }

    /// The element at an index, if this is a list or tuple that is long enough.
    ///
    /// - Parameter index: The index, from 0.
    public subscript(at index: Int) -> PythonValue? {
        switch self {
        case .list(let elements), .tuple(let elements):
            // A `nil` beside a value would be Python's `None`.
            guard elements.indices.contains(index) else { return Optional.none }
            return elements[index]
        default: return Optional.none
        }
    }

    /// The name of the type in Python, such as `dict`.
    public var typeName: String {
        switch self {
        case .none: "None"
        case .bool: "bool"
        case .int, .largeInt: "int"
        case .float: "float"
        case .text: "str"
        case .bytes: "bytes"
        case .list: "list"
        case .tuple: "tuple"
        case .dictionary: "dict"
        case .set: "set"
        case .frozenset: "frozenset"
        case .datetime: "datetime"
        case .date: "date"
        case .time: "time"
        case .timedelta: "timedelta"
        case .decimal: "Decimal"
        case .uuid: "UUID"
        }
    }

    /// Whether Python accepts the value as a key and as an element of a set.
    var isHashable: Bool {
        switch self {
        case .list, .dictionary, .set: false
        case .tuple(let elements): elements.allSatisfy(\.isHashable)
        default: true
        }
    }
}

// MARK: - Literals

extension PythonValue: ExpressibleByNilLiteral, ExpressibleByBooleanLiteral, ExpressibleByIntegerLiteral {
    /// Creates `None`.
    ///
    /// - Parameter nilLiteral: Nothing.
    public init(nilLiteral: ()) { self = .none }

    /// Creates a truth value.
    ///
    /// - Parameter value: The value.
    public init(booleanLiteral value: Bool) { self = .bool(value) }

    /// Creates an integer.
    ///
    /// - Parameter value: The value.
    public init(integerLiteral value: Int) { self = .int(value) }
}

extension PythonValue: ExpressibleByFloatLiteral, ExpressibleByStringInterpolation {
    /// Creates a `float`.
    ///
    /// - Parameter value: The value.
    public init(floatLiteral value: Double) { self = .float(value) }

    /// Creates a string.
    ///
    /// - Parameter value: The text.
    public init(stringLiteral value: String) { self = .text(value) }
}

extension PythonValue: ExpressibleByArrayLiteral, ExpressibleByDictionaryLiteral {
    /// Creates a list.
    ///
    /// - Parameter elements: The elements.
    public init(arrayLiteral elements: PythonValue...) { self = .list(elements) }

    /// Creates a dictionary.
    ///
    /// - Parameter elements: The pairs in their order.
    public init(dictionaryLiteral elements: (PythonValue, PythonValue)...) {
        self = .dictionary(PythonDictionary(elements.map { (key: $0, value: $1) }))
    }
}
