// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// A parser, valid inputs for it, and what must hold for every input.
struct Fuzzer: Sendable {
    /// What `make fuzz` runs.
    static var all: [Fuzzer] {
        var all: [Fuzzer] = [
            .redis, .memcached, .nats, .jetStream, .hazelcast, .envelope, .redisRecord, .memcachedItem, .keyValueRecord,
            .marks, .bus, .url, .cron, .json, .messagePack, .pickle,
        ]
        #if Snappy
        all.append(.snappy)
        #endif
        return all
    }

    /// The name for `ONLY=`.
    let name: String
    /// Words of the format. libFuzzer cannot learn them from comparisons of strings, which the standard library makes.
    var words: [String] = []
    /// Valid inputs, which libFuzzer changes.
    let seeds: @Sendable () throws -> [[UInt8]]
    /// Reads one input. A trap or an error is a finding.
    let check: @Sendable ([UInt8]) throws -> Void
}

/// Ends the run with a finding unless a condition holds.
func require(_ condition: Bool, _ message: @autoclosure () -> String, file: StaticString = #fileID, line: UInt = #line)
{
    if !condition { fatalError(message(), file: file, line: line) }
}

/// Requires that a reader of a stream has the same result for an input in one piece and in pieces of 1 to 16 bytes.
func requireSameInPieces<Result: Equatable>(_ input: [UInt8], read: ([ArraySlice<UInt8>]) throws -> Result) rethrows {
    var random = SplitMix64(seed: FNV1a.hash(input))
    var (rest, pieces) = (input[...], [ArraySlice<UInt8>]())
    while !rest.isEmpty {
        let count = Int.random(in: 1...16, using: &random)
        pieces.append(rest.prefix(count))
        rest = rest.dropFirst(count)
    }
    let (whole, split) = (try read([input[...]]), try read(pieces))
    require(whole == split, "in one piece \(whole), in pieces of \(pieces.map(\.count)) bytes \(split)")
}

extension String {
    var bytes: [UInt8] { Array(self.utf8) }
}

extension Collection<UInt8> {
    var text: String { String(decoding: self, as: UTF8.self) }
}
