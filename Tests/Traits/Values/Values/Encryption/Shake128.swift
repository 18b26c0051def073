// SPDX-License-Identifier: Apache-2.0

#if Encryption
import HoldfastCache

/// The extendable output function SHAKE-128 of FIPS 202, which the test vectors of XAES-256-GCM use.
struct Shake128 {
    /// The number of bytes between two permutations.
    private static let rate = 168
    private static let roundConstants: [UInt64] = [
        0x0000_0000_0000_0001, 0x0000_0000_0000_8082, 0x8000_0000_0000_808A, 0x8000_0000_8000_8000,
        0x0000_0000_0000_808B, 0x0000_0000_8000_0001, 0x8000_0000_8000_8081, 0x8000_0000_0000_8009,
        0x0000_0000_0000_008A, 0x0000_0000_0000_0088, 0x0000_0000_8000_8009, 0x0000_0000_8000_000A,
        0x0000_0000_8000_808B, 0x8000_0000_0000_008B, 0x8000_0000_0000_8089, 0x8000_0000_0000_8003,
        0x8000_0000_0000_8002, 0x8000_0000_0000_0080, 0x0000_0000_0000_800A, 0x8000_0000_8000_000A,
        0x8000_0000_8000_8081, 0x8000_0000_0000_8080, 0x0000_0000_8000_0001, 0x8000_0000_8000_8008,
    ]
    /// The lanes in the order in which they move, and by how many bits they are rotated.
    private static let moves = [
        10, 7, 11, 17, 18, 3, 5, 16, 8, 21, 24, 4, 15, 23, 19, 13, 12, 2, 20, 14, 22, 9, 6, 1,
    ]
    private static let rotations: [UInt64] = [
        1, 3, 6, 10, 15, 21, 28, 36, 45, 55, 2, 14, 27, 41, 56, 8, 25, 43, 62, 18, 39, 61, 20, 44,
    ]

    private var lanes = [UInt64](repeating: 0, count: 25)
    /// Input that is not yet mixed in, or output that is not yet read.
    private var buffer: ArraySlice<UInt8> = []
    private var isReading = false

    /// Adds input; not after output was read.
    mutating func write(_ bytes: [UInt8]) {
        self.buffer += bytes
        while self.buffer.count >= Self.rate {
            self.absorb(self.buffer.prefix(Self.rate))
            self.buffer = self.buffer.dropFirst(Self.rate)
        }
    }

    /// Reads output.
    mutating func read(_ count: Int) -> [UInt8] {
        if !self.isReading {
            self.isReading = true
            var last = Array(self.buffer) + [0x1F] + [UInt8](repeating: 0, count: Self.rate - 1 - self.buffer.count)
            last[Self.rate - 1] |= 0x80
            self.absorb(last[...])
            self.buffer = self.output
        }
        while self.buffer.count < count {
            self.permute()
            self.buffer += self.output
        }
        defer { self.buffer = self.buffer.dropFirst(count) }
        return Array(self.buffer.prefix(count))
    }

    private var output: ArraySlice<UInt8> { self.lanes.withUnsafeBytes { Array($0.prefix(Self.rate))[...] } }

    private mutating func absorb(_ block: ArraySlice<UInt8>) {
        block.withUnsafeBytes { bytes in
            for lane in 0..<Self.rate / 8 {
                self.lanes[lane] ^= UInt64(littleEndian: bytes.loadUnaligned(fromByteOffset: lane * 8, as: UInt64.self))
            }
        }
        self.permute()
    }

    private mutating func permute() {
        self.lanes.withUnsafeMutableBufferPointer { lanes in
            guard let lanes = lanes.baseAddress else { return }
            for constant in Self.roundConstants { Self.round(lanes, constant: constant) }
        }
    }

    private static func round(_ a: UnsafeMutablePointer<UInt64>, constant: UInt64) {
        let c0 = a[0] ^ a[5] ^ a[10] ^ a[15] ^ a[20]
        let c1 = a[1] ^ a[6] ^ a[11] ^ a[16] ^ a[21]
        let c2 = a[2] ^ a[7] ^ a[12] ^ a[17] ^ a[22]
        let c3 = a[3] ^ a[8] ^ a[13] ^ a[18] ^ a[23]
        let c4 = a[4] ^ a[9] ^ a[14] ^ a[19] ^ a[24]
        let d0 = c4 ^ (c1 &<< 1 | c1 &>> 63)
        let d1 = c0 ^ (c2 &<< 1 | c2 &>> 63)
        let d2 = c1 ^ (c3 &<< 1 | c3 &>> 63)
        let d3 = c2 ^ (c4 &<< 1 | c4 &>> 63)
        let d4 = c3 ^ (c0 &<< 1 | c0 &>> 63)
        var row = 0
        while row < 25 {
            a[row] ^= d0
            a[row + 1] ^= d1
            a[row + 2] ^= d2
            a[row + 3] ^= d3
            a[row + 4] ^= d4
            row &+= 5
        }
        Self.moves.withUnsafeBufferPointer { moves in
            Self.rotations.withUnsafeBufferPointer { rotations in
                var (moving, index) = (a[1], 0)
                while index < 24 {
                    let (lane, rotation) = (moves[index], rotations[index])
                    let next = a[lane]
                    a[lane] = moving &<< rotation | moving &>> (64 &- rotation)
                    moving = next
                    index &+= 1
                }
            }
        }
        row = 0
        while row < 25 {
            let (b0, b1, b2, b3, b4) = (a[row], a[row + 1], a[row + 2], a[row + 3], a[row + 4])
            a[row] = b0 ^ (~b1 & b2)
            a[row + 1] = b1 ^ (~b2 & b3)
            a[row + 2] = b2 ^ (~b3 & b4)
            a[row + 3] = b3 ^ (~b4 & b0)
            a[row + 4] = b4 ^ (~b0 & b1)
            row &+= 5
        }
        a[0] ^= constant
    }
}
#endif
