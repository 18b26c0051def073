// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem
internal import HoldfastTiers

extension PythonValue: Codable {
    /// Decodes any value, also from other formats such as JSON.
    ///
    /// - Parameter decoder: The decoder.
    /// - Throws: `DecodingError` if the value is of none of the usual types.
    public init(from decoder: any Decoder) throws {
        let container = try decoder.singleValueContainer()
        if container.decodeNil() {
            self = .none
        } else if let value = try? container.decode(Bool.self) {
            self = .bool(value)
        } else if let value = try? container.decode(Int.self) {
            self = .int(value)
        } else if let value = try? container.decode(UInt64.self) {
            self.init(value)
        } else if let value = try? container.decode(Double.self) {
            self = .float(value)
        } else if let value = try? container.decode(String.self) {
            self = .text(value)
        } else if let value = try? container.decode([PythonValue].self) {
            self = .list(value)
        } else {
            let pairs = try container.decode([String: PythonValue].self).sorted { $0.key < $1.key }
            self = .dictionary(PythonDictionary(pairs.map { (key: .text($0.key), value: $0.value) }))
        }
    }

    /// Encodes the value, also for other formats such as JSON.
    ///
    /// What these do not have becomes text, and the keys of dictionaries do as well. A codec of a cache
    /// refuses such a value instead.
    ///
    /// - Parameter encoder: The encoder.
    /// - Throws: `EncodingError`.
    public func encode(to encoder: any Encoder) throws {
        if !self.isSameInEachFormat, CodingUserInfoKey.exactValues.keys.contains(where: { encoder.userInfo[$0] != nil })
        {
            throw EncodingError.refusing(Self.self, because: "the format has no such \(self.typeName)")
        }
        var container = encoder.singleValueContainer()
        switch self {
        case .none: try container.encodeNil()
        case .bool(let value): try container.encode(value)
        case .int(let value): try container.encode(value)
        case .float(let value): try container.encode(value)
        case .text(let value): try container.encode(value)
        case .bytes(let value): try container.encode(Data(value))
        case .list(let value), .tuple(let value): try container.encode(value)
        case .set(let value), .frozenset(let value): try container.encode(Array(value))
        case .dictionary(let pairs):
            try container.encode(Dictionary(pairs.map { ($0.key.plainText, $0.value) }) { $1 })
        case .largeInt, .datetime, .date, .time, .timedelta, .decimal, .uuid: try container.encode(self.plainText)
        }
    }

    /// Whether ``init(from:)`` reads what ``encode(to:)`` writes, without regard to the elements.
    private var isSameInEachFormat: Bool {
        switch self {
        case .none, .bool, .int, .text, .list: true
        // A whole number comes back as an integer.
        case .float(let number): Int128(exactly: number).map { $0.magnitude >> 64 > 0 } ?? true
        case .dictionary(let pairs): Set(pairs.compactMap(\.key.text)).count == pairs.count
        default: false
        }
    }

    /// The text of a value without its type.
    var plainText: String {
        switch self {
        case .text(let value): value
        case .datetime(let value): value.description
        case .date(let value): value.description
        case .time(let value): value.description
        case .timedelta(let value): value.description
        case .decimal(let value): value.description
        case .uuid(let value): value.uuidString.lowercased()
        default: self.description
        }
    }
}
