// SPDX-License-Identifier: Apache-2.0

internal import HoldfastTiers

// `Codable` makes a list of a dictionary whose keys are no strings or `Int`. Python's JSON and MessagePack expect a map with
// strings as keys: `7`, `true`, or the string of a UUID.

/// A dictionary that can be encoded with strings as keys.
package protocol StringKeyEncodable {
    /// The same dictionary with strings as keys.
    func withStringKeys() throws -> any Encodable
}

/// A dictionary that can be decoded from one with strings as keys.
package protocol StringKeyDecodable {
    init(stringKeysFrom decoder: any Decoder) throws
}

extension Dictionary: StringKeyEncodable where Key: Encodable, Value: Encodable {
    package func withStringKeys() throws -> any Encodable {
        var result: [String: Value] = [:]
        for (key, value) in self {
            let python = try PickleEncoder().convert(key, for: .json).value
            switch python {
            case .text(let text): result[text] = value
            case .bool, .int, .largeInt, .float:
                // Such a key would come back as a string.
                if key is PythonValue { continue }
                result[String(decoding: try PythonJSON.write(python), as: UTF8.self)] = value
            default: continue
            }
        }
        guard result.count == self.count else {
            throw EncodingError.refusing(Self.self, because: "its keys are no distinct strings or numbers")
        }
        return result
    }
}

extension Dictionary: StringKeyDecodable where Key: Decodable, Value: Decodable {
    package init(stringKeysFrom decoder: any Decoder) throws {
        let (container, keys) = (try decoder.singleValueContainer(), PickleDecoder())
        self.init()
        for (text, value) in try container.decode([String: Value].self) {
            let key: Key
            do { key = try keys.decode(Key.self, fromJSON: .text(text)) } catch {
                key = try keys.decode(Key.self, fromJSON: PythonJSON.read([UInt8](text.utf8)))
            }
            guard self.updateValue(value, forKey: key) == nil else {
                throw DecodingError.dataCorruptedError(in: container, debugDescription: "two keys are equal in Swift")
            }
        }
    }
}
