// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache
import HoldfastConsole
import HoldfastCore
package import HoldfastSystem

/// Measures the shared tier of a cache, with one caller.
package struct TierBench {
    /// The tier.
    let tier: any CacheTier
    /// The size of each value in bytes.
    let size: Int
    /// The number of entries.
    let entries: Int
    /// The time for each kind of call.
    let time: Duration

    /// Creates a measurement.
    package init(tier: any CacheTier, size: Int, entries: Int, time: Duration) {
        (self.tier, self.size, self.entries, self.time) = (tier, size, entries, time)
    }

    /// The TTL of the entries, in case they are not removed.
    private static let timeToLive: Duration = .seconds(600)

    /// Writes, reads and removes entries in a cache of their own.
    ///
    /// - Returns: A JSON object with the times of each kind of call.
    /// - Throws: `CacheError`.
    package func measure() async throws -> JSONValue {
        let namespace = "bench-\(String(UInt64.random(in: 0...UInt64.max), radix: 36))"
        let keys = (0..<self.entries).map { "entry/\($0)" }
        let value = (0..<self.size).map { UInt8(truncatingIfNeeded: $0 &* 31) }
        func write(_ key: String) async throws {
            let write = TierWrite(key: key, payload: value, timeToLive: Self.timeToLive)
            guard case .written? = try await self.tier.write([write], in: namespace).first else {
                throw CommandFailure(ExitStatus.failure, message: "the tier refused an entry")
            }
        }
        for key in keys { try await write(key) }
        let writes = try await self.times { try await write(keys[$0 % keys.count]) }
        let reads = try await self.times { number in
            // The steps of a number without common factors reach all entries, none twice in a row.
            let key = keys[number &* 7919 % keys.count]
            guard try await self.tier.read([key], in: namespace).entries.first?.payload?.count == value.count else {
                throw CommandFailure(ExitStatus.failure, message: "the tier lost an entry")
            }
        }
        for some in keys.batches { _ = try await self.tier.remove(some, in: namespace, keepFor: .seconds(1)) }
        return .object([
            "tier": .string(self.tier.name),
            "bytes": .integer(Int64(self.size)),
            "read_p50_us": Self.quantile(0.5, of: reads),
            "read_p99_us": Self.quantile(0.99, of: reads),
            "write_p50_us": Self.quantile(0.5, of: writes),
            "write_p99_us": Self.quantile(0.99, of: writes),
        ])
    }

    /// Returns the sorted times of calls, in nanoseconds.
    private func times(_ call: (Int) async throws -> Void) async throws -> [Int64] {
        var times: [Int64] = []
        let end = BootTime.now + self.time.nanoseconds
        var now = BootTime.now
        while now < end || times.isEmpty {
            try await call(times.count)
            let after = BootTime.now
            times.append(after - now)
            now = after
        }
        return times.sorted()
    }

    private static func quantile(_ part: Double, of times: [Int64]) -> JSONValue {
        .decimal(Double(times[Int(Double(times.count - 1) * part)]) / 1000, places: 1)
    }
}
