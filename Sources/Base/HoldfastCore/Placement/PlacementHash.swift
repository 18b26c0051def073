// SPDX-License-Identifier: Apache-2.0

/// Hash functions that place keys on servers.
package enum PlacementHash {
    /// Spreads a number over all bits: the last step of SplitMix64.
    package static func mixed(_ number: UInt64) -> UInt64 {
        var number = number &+ 0x9E37_79B9_7F4A_7C15
        number = (number ^ number >> 30) &* 0xBF58_476D_1CE4_E5B9
        number = (number ^ number >> 27) &* 0x94D0_49BB_1331_11EB
        return number ^ number >> 31
    }

    /// Bob Jenkins' one-at-a-time hash, with signed characters as in libmemcached on x86.
    static func oneAtATime(_ bytes: some Sequence<UInt8>) -> UInt32 {
        var hash: UInt32 = 0
        for byte in bytes {
            hash &+= UInt32(bitPattern: Int32(Int8(bitPattern: byte)))
            hash &+= hash << 10
            hash ^= hash >> 6
        }
        hash &+= hash << 3
        hash ^= hash >> 11
        return hash &+ hash << 15
    }

    /// The CRC-32 of zlib.
    static func crc32(_ bytes: some Sequence<UInt8>) -> UInt32 {
        ~bytes.reduce(~0) { sum, byte in
            (0..<8).reduce(sum ^ UInt32(byte)) { sum, _ in sum >> 1 ^ (sum & 1 == 1 ? 0xEDB8_8320 : 0) }
        }
    }

    /// The 32-bit MurmurHash3.
    package static func murmur3(_ bytes: some Sequence<UInt8>, seed: UInt32 = 0) -> UInt32 {
        func spread(_ block: UInt32) -> UInt32 {
            let product = block &* 0xCC9E_2D51
            return (product << 15 | product >> 17) &* 0x1B87_3593
        }
        var (hash, block, count): (UInt32, UInt32, UInt32) = (seed, 0, 0)
        for byte in bytes {
            block |= UInt32(byte) << (8 * (count % 4))
            count += 1
            guard count % 4 == 0 else { continue }
            hash ^= spread(block)
            hash = (hash << 13 | hash >> 19) &* 5 &+ 0xE654_6B64
            block = 0
        }
        hash ^= spread(block) ^ count
        hash = (hash ^ hash >> 16) &* 0x85EB_CA6B
        hash = (hash ^ hash >> 13) &* 0xC2B2_AE35
        return hash ^ hash >> 16
    }
}
