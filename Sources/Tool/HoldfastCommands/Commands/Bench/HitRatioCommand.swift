// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import HoldfastCache
import HoldfastConsole
import HoldfastSystem

/// `holdfast bench hit-ratio`.
package struct HitRatioCommand: AsyncParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "hit-ratio",
        abstract: "Measure the hit ratio of an eviction policy with a recorded trace.",
        discussion: """
            Examples:
              holdfast bench hit-ratio --trace oltp.gz --format arc --capacity 1000,5000
              holdfast bench hit-ratio --trace io.bin.xz --format oracle \\
                  --capacity 134217728 --bytes --policy lru

            Prints a line of JSON for each capacity. The trace can be compressed with gzip or xz.

            Formats:
              lirs    a key on each line
              arc     the first key and the number of keys on each line
              b32     32-bit big-endian keys
              b64     64-bit big-endian keys
              u32     32-bit little-endian keys
              oracle  libCacheSim's oracleGeneral, which contains sizes
            """
    )

    @Option(
        name: .long,
        help: ArgumentHelp("The file with the trace.", valueName: "file"),
        completion: .file()
    )
    var trace: String
    @Option(name: .long, help: "The format of the trace: lirs, arc, b32, b64, u32 or oracle.", transform: Self.format)
    var format: TraceFormat
    @Option(
        name: .long,
        help: ArgumentHelp(
            "The number of entries in the cache; several numbers are separated by commas.",
            valueName: "n"
        )
    )
    var capacity: String
    @Option(
        name: .long,
        help: "The eviction policy: adaptive, lru, lfu, fifo, sieve, s3fifo, size or expiry.",
        transform: Self.policy
    )
    var policy = TracePolicy.adaptive
    @Flag(name: .long, help: "Give the capacity in bytes; only for the format oracle.")
    var bytes = false
    @Flag(name: .long, help: "Load keys ahead that are likely to be read next.")
    var prefetch = false
    @Option(name: .long, help: ArgumentHelp("The seed of random choices.", valueName: "n"))
    var seed: UInt64 = 42

    /// Creates the command for the argument parser.
    package init() {}

    /// Replays the trace for each capacity.
    package func run() async throws {
        let capacities = self.capacity.split(separator: ",").map { Int($0) }
        guard !capacities.isEmpty, capacities.allSatisfy({ $0 ?? 0 > 0 }) else {
            throw CommandFailure(
                ExitStatus.configuration,
                message: "--capacity must be one or several positive numbers, separated by commas"
            )
        }
        guard !self.bytes || self.format == .oracle else {
            throw CommandFailure(ExitStatus.configuration, message: "--bytes needs a trace with sizes: --format oracle")
        }
        let requests = try self.requests()
        for case let capacity? in capacities {
            let outcome = self.policy.replay(
                requests,
                capacity: capacity,
                isInBytes: self.bytes,
                seed: self.seed,
                prefetches: self.prefetch
            )
            var figures: JSONObject = [
                "trace": .string(self.trace.split(separator: "/").last.map(String.init) ?? self.trace),
                "policy": .string(self.policy.rawValue),
                "capacity": .integer(Int64(capacity)),
                "requests": .integer(Int64(requests.count)),
                "misses": .integer(Int64(requests.count - outcome.hits)),
                "hit_ratio": .decimal(Double(outcome.hits) / Double(max(1, requests.count)) * 100, places: 2),
            ]
            if self.prefetch { figures["loads_ahead"] = .integer(Int64(outcome.loadsAhead)) }
            try Output.line(JSONValue.object(figures).text)
        }
    }

    private static func format(_ name: String) throws -> TraceFormat {
        guard let format = TraceFormat(rawValue: name) else {
            throw ValidationError(
                "unknown format '\(name)'; use one of \(TraceFormat.allCases.map(\.rawValue).joined(separator: ", "))"
            )
        }
        return format
    }

    private static func policy(_ name: String) throws -> TracePolicy {
        guard let policy = TracePolicy(rawValue: name) else {
            throw ValidationError(
                "unknown policy '\(name)'; use one of \(TracePolicy.allCases.map(\.rawValue).joined(separator: ", "))"
            )
        }
        return policy
    }

    private func requests() throws -> [TraceRequest] {
        let unpacker = try Unpacker(path: self.trace)
        var reader = TraceReader(format: self.format) { () throws(TraceError) -> [UInt8]? in
            do {
                return try unpacker.next()
            } catch {
                throw .source((error as? CommandFailure)?.message ?? "\(error)")
            }
        }
        var requests: [TraceRequest] = []
        do {
            while let request = try reader.next() { requests.append(request) }
        } catch {
            throw CommandFailure(ExitStatus.configuration, message: error.sentence(about: self.trace))
        }
        guard !requests.isEmpty else {
            throw CommandFailure(ExitStatus.configuration, message: "\(self.trace) contains no requests")
        }
        return requests
    }
}

extension TraceError {
    /// The error message for the user.
    fileprivate func sentence(about file: String) -> String {
        switch self {
        case .malformedLine(let line): "\(file): line \(line) does not match the format"
        case .truncated(let offset): "\(file): truncated within a request, at byte \(offset)"
        case .unreadable(let code): "\(file): cannot be read, error \(code)"
        case .source(let sentence): sentence
        }
    }
}
