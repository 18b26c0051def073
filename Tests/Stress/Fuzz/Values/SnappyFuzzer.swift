// SPDX-License-Identifier: Apache-2.0

#if Snappy
import HoldfastCache
import HoldfastCompression

extension Fuzzer {
    /// The readers keep to their limits, restore what was compressed, and agree on a value and the same value as a chunk.
    static let snappy = Fuzzer(
        name: "snappy",
        seeds: {
            let values = ["", "abc", String(repeating: "a value that repeats itself ", count: 9)]
            return try formats.flatMap { format in try values.map { try format.compress($0.bytes[...]) } }
        },
        check: { input in
            for format in formats {
                require(
                    try format.decompress(format.compress(input[...])[...], limit: limit) == input,
                    "\(format.name)"
                )
                let exact = try? format.decompress(input[...], decodedSize: 3)
                require(exact == nil || exact?.count == 3, "\(format.name) returns another size")
                guard let data = try? format.decompress(input[...], limit: limit) else { continue }
                require(data.count <= limit, "\(format.name) exceeds the limit")
                require(try format.decompress(input[...], decodedSize: data.count) == data, "\(format.name) differs")
            }
            // With a valid checksum, changes reach the data of a chunk.
            let data = try? SnappyCompression().decompress(input[...], limit: limit)
            let numbers = [UInt32(input.count + 4) << 8, (data ?? []).withUnsafeBytes { CRC32C.masked($0) }]
            let head = numbers.flatMap { number in withUnsafeBytes(of: number.littleEndian) { Array($0) } }
            let stream = try SnappyFramedCompression().compress([]) + head + input
            require((try? SnappyFramedCompression().decompress(stream[...], limit: limit)) == data, "the chunk differs")
        }
    )
}

private let limit = 4096
private let formats: [any SelfContainedCompression] = [SnappyCompression(), SnappyFramedCompression()]
#endif
