// SPDX-License-Identifier: Apache-2.0

#if Snappy
/// The checksum of Snappy's framing format: CRC-32 with the polynomial of Castagnoli, masked.
package enum CRC32C {
    /// Eight tables of 256 entries, for eight bytes at once: entry `k * 256 + b` is byte `b` followed by `k` zeros.
    private static let tables: [UInt32] = {
        var tables: [UInt32] = (0..<256).map { byte in
            var crc = UInt32(byte)
            for _ in 0..<8 { crc = crc & 1 == 0 ? crc >> 1 : crc >> 1 ^ 0x82F6_3B78 }
            return crc
        }
        for index in 256..<2048 {
            let previous = tables[index - 256]
            tables.append(previous >> 8 ^ tables[Int(previous & 0xFF)])
        }
        return tables
    }()

    /// The checksum of bytes, masked because a checksum of data that contains checksums would be weak.
    ///
    /// - Parameter bytes: The bytes.
    /// - Returns: The masked checksum.
    package static func masked(_ bytes: UnsafeRawBufferPointer) -> UInt32 {
        let crc = unsafe self.checksum(bytes)
        return (crc >> 15 | crc << 17) &+ 0xA282_EAD8
    }

    private static func checksum(_ bytes: UnsafeRawBufferPointer) -> UInt32 {
        unsafe self.tables.withUnsafeBufferPointer { tables in
            var crc = UInt32.max
            var index = 0
            while index + 8 <= bytes.count {
                var word = unsafe UInt64(littleEndian: bytes.loadUnaligned(fromByteOffset: index, as: UInt64.self))
                word ^= UInt64(crc)
                crc = 0
                var table = 2048
                while table > 0 {
                    table -= 256
                    crc ^= unsafe tables[table + Int(word & 0xFF)]
                    word >>= 8
                }
                index += 8
            }
            while index < bytes.count {
                crc = unsafe crc >> 8 ^ tables[Int(UInt8(truncatingIfNeeded: crc) ^ bytes[index])]
                index += 1
            }
            return ~crc
        }
    }
}
#endif
