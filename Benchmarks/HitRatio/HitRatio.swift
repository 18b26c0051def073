// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import CacheTraces
import HoldfastCache
import HoldfastSystem

extension TraceFormat: ExpressibleByArgument {}
extension TracePolicy: ExpressibleByArgument {}

@main
struct HitRatio: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Replays the trace on standard input, and prints a line of JSON for each capacity."
    )

    @Argument(help: "The numbers of entries in the cache.") var capacities: [Int]
    @Option(help: "The format of the trace.") var format: TraceFormat
    @Option(help: "The eviction policy.") var policy = TracePolicy.adaptive
    @Flag(help: "Give the capacities in bytes; only for the format oracle.") var bytes = false
    @Flag(help: "Load keys ahead that are likely to be read next.") var prefetch = false
    @Option(help: "The seed of random choices.") var seed: UInt64 = 42

    func validate() throws {
        guard self.capacities.allSatisfy({ $0 > 0 }) else { throw ValidationError("a capacity must be positive") }
        guard !self.bytes || self.format == .oracle else { throw ValidationError("--bytes needs --format oracle") }
    }

    func run() throws {
        var reader = TraceReader(format: self.format, fileDescriptor: STDIN_FILENO)
        var requests: [TraceRequest] = []
        while let request = try reader.next() { requests.append(request) }
        guard !requests.isEmpty else { throw ValidationError("the trace has no requests") }
        for capacity in self.capacities {
            let outcome = self.policy.replay(
                requests,
                capacity: capacity,
                isInBytes: self.bytes,
                seed: self.seed,
                prefetches: self.prefetch
            )
            var figures: JSONObject = [
                "policy": .string(self.policy.rawValue),
                "capacity": .integer(Int64(capacity)),
                "requests": .integer(Int64(requests.count)),
                "misses": .integer(Int64(requests.count - outcome.hits)),
                "hit_ratio": .decimal(Double(outcome.hits) / Double(requests.count) * 100, places: 2),
            ]
            if self.prefetch { figures["loads_ahead"] = .integer(Int64(outcome.loadsAhead)) }
            print(JSONValue.object(figures).text)
        }
    }
}
