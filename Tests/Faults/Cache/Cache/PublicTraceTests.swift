// SPDX-License-Identifier: Apache-2.0

import CacheTraces
import HoldfastCache
import HoldfastTestSupport
import Testing

/// A trace, with the best hit ratio of LRU, ARC, S3-FIFO, W-TinyLFU, LIRS and Caffeine at 1 %, 5 % and 20 % of its
/// keys.
struct GateRow: Sendable, CustomTestStringConvertible {
    let file: String
    let format: TraceFormat
    let best: [Double]

    var testDescription: String { self.file }
}

@Suite("Eviction policies on public traces", .fault)
struct PublicTraceTests {
    /// The traces that are fast in a debug build.
    static let rows = [
        GateRow(file: "lirs-gli.trace.gz", format: .lirs, best: [1.4, 7.9, 33.5]),
        GateRow(file: "corda-vaultservice.gz", format: .b64, best: [33.3, 33.3, 33.3]),
        GateRow(file: "cache2k-web12.trace.xz", format: .b32, best: [41.0, 64.8, 78.1]),
        GateRow(
            file: "libcachesim-cloudphysics.oracleGeneral.bin.xz",
            format: .oracle,
            best: [17.2, 18.9, 34.4]
        ),
    ]

    @Test(.enabled(if: PublicTrace.directory != nil, PublicTrace.hint), arguments: PublicTraceTests.rows)
    func hitRatioIsWithinAPointOfTheBest(row: GateRow) throws {
        let requests = try PublicTrace.read(row.file, row.format)
        let distinct = Double(Set(requests.map(\.key)).count)
        for (part, best) in zip([0.01, 0.05, 0.2], row.best) {
            let capacity = Int(distinct * part)
            let hits = Double(TracePolicy.adaptive.hits(requests, capacity: capacity, isInBytes: false))
            #expect(hits * 100 / Double(requests.count) >= best - 1, "at \(capacity)")
        }
    }

    @Test(.enabled(if: PublicTrace.directory != nil, PublicTrace.hint))
    func lruFIFOAndSIEVEMissWhatLibCacheSimMisses() throws {
        let name = "libcachesim-cloudphysics.oracleGeneral.bin.xz"
        let requests = try PublicTrace.read(name, .oracle)
        #expect(requests.count == 113_872)
        let expected: [(TracePolicy, [Int])] = [
            (.lru, [93374, 89783, 83572, 81722, 72494, 72104, 71972, 71704]),
            (.fifo, [93403, 89386, 84387, 84025, 72498, 72228, 72182, 72140]),
            (.sieve, [91699, 86720, 78578, 76707, 69945, 66221, 64445, 64376]),
        ]
        for (policy, misses) in expected {
            let counted = (1...8).map { part in
                requests.count - policy.hits(requests, capacity: part * 128 << 20, isInBytes: true)
            }
            #expect(counted == misses, "\(policy)")
        }
    }
}
