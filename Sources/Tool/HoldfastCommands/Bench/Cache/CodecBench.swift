// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache
import HoldfastCodec
import HoldfastConsole
package import HoldfastSystem
import Synchronization

/// Measures the codecs and the compressions of cached values, on one thread.
package struct CodecBench {
    /// The time for each direction of each codec.
    let time: Duration

    /// Creates a measurement with the time for each direction.
    package init(time: Duration) { self.time = time }

    /// A typical value: a product of a shop, 1 KB as JSON.
    package struct Product: Codable, Sendable, Hashable {
        struct Variant: Codable, Sendable, Hashable {
            var sku: String
            var size: Int
            var price: Double
            var isAvailable: Bool
        }

        var id: Int
        var name: String
        var description: String
        var tags: [String]
        var variants: [Variant]

        /// The value that is measured.
        package static let sample = Product(
            id: 1_764_507,
            name: "Trail shoe “Kárpáthos”",
            description: String(repeating: "Light and waterproof, for long days on wet rock. ", count: 7),
            tags: ["outdoor", "shoes", "new", "vegan"],
            variants: (38..<45).map {
                Variant(sku: "KP-\($0)-BLUE", size: $0, price: 119.9 + Double($0 % 3), isAvailable: $0 % 4 != 0)
            }
        )
    }

    // MARK: - Codecs

    /// Measures every codec of this program.
    ///
    /// - Returns: A JSON object for each.
    /// - Throws: The error of a codec.
    package func codecs() throws -> [JSONValue] {
        var all = [
            try self.measure(JSONCacheCodec<Product>(), name: "json"),
            try self.measure(MessagePackCacheCodec<Product>(), name: "messagepack"),
            try self.measure(PickleCacheCodec<Product>(), name: "pickle"),
            try self.measure(PropertyListCacheCodec<Product>(), name: "plist"),
        ]
        #if YAML
        all.append(try self.measure(YAMLCacheCodec<Product>(), name: "yaml"))
        #endif
        return all
    }

    private func measure(_ codec: some CacheCodec<Product>, name: String) throws -> JSONValue {
        let bytes = try codec.encode(.sample)
        guard try codec.decode(bytes[...]) == .sample else {
            throw CommandFailure(ExitStatus.failure, message: "\(name) does not decode what it has encoded")
        }
        return .object([
            "codec": .string(name),
            "bytes": .integer(Int64(bytes.count)),
            "encode_us": .decimal(try self.microseconds { try codec.encode(.sample).count }, places: 2),
            "decode_us": .decimal(try self.microseconds { try codec.decode(bytes[...]).id }, places: 2),
        ])
    }

    // MARK: - Compressions

    /// Measures compressions with one value.
    ///
    /// - Parameters:
    ///   - compressions: The compressions.
    ///   - value: The value.
    ///   - name: Its name in the results.
    /// - Returns: A JSON object for each compression.
    /// - Throws: The error of a compression.
    package func measure(_ compressions: [any CacheCompression], with value: [UInt8], named name: String) throws
        -> [JSONValue]
    {
        try compressions.map { compression in
            let packed = try compression.compress(value[...])
            guard try compression.decompress(packed[...], decodedSize: value.count) == value else {
                throw CommandFailure(ExitStatus.failure, message: "\(compression.name) does not decompress \(name)")
            }
            return .object([
                "compression": .string(compression.name),
                "value": .string(name),
                "bytes": .integer(Int64(value.count)),
                "ratio": .decimal(Double(value.count) / Double(max(packed.count, 1)), places: 2),
                "compress_us": .decimal(
                    try self.microseconds { try compression.compress(value[...]).count },
                    places: 2
                ),
                "decompress_us": .decimal(
                    try self.microseconds { try compression.decompress(packed[...], decodedSize: value.count).count },
                    places: 2
                ),
            ])
        }
    }

    /// The results of all calls, so that the optimiser keeps the calls.
    private static let results = Atomic(0)

    /// The mean time of a call.
    private func microseconds(_ call: () throws -> Int) rethrows -> Double {
        let start = ContinuousClock.now
        var (calls, sum) = (0, 0)
        repeat {
            for _ in 0..<16 { sum &+= try call() }
            calls += 16
        } while start.duration(to: .now) < self.time
        Self.results.store(sum, ordering: .relaxed)
        return start.duration(to: .now) / .microseconds(1) / Double(calls)
    }
}
