// SPDX-License-Identifier: Apache-2.0

import HoldfastTiers

/// Hazelcast's serialization of strings and byte arrays: partition hash (0), type and length as big-endian numbers of 4
/// bytes, and the content.
enum SerializedData: Int32 {
    case text = -11
    case byteArray = -12

    private var type: UInt64 { UInt64(UInt32(bitPattern: self.rawValue)) }

    func encode(_ content: some Collection<UInt8>) -> [UInt8] {
        var bytes: [UInt8] = []
        for number in [0, self.type, UInt64(content.count)] { bytes.append(number, width: 4) }
        return bytes + content
    }

    /// Returns the content; `nil` for data of another type.
    func decode(_ data: [UInt8]) -> ArraySlice<UInt8>? {
        var reader = ByteReader(data.dropFirst(4))
        guard reader.number(4) == self.type, let length = reader.number(4), length == reader.rest.count else {
            return nil
        }
        return reader.rest
    }
}
