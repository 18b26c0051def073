// SPDX-License-Identifier: Apache-2.0

import CacheTraces
import HoldfastCache
import HoldfastSystem
import Testing

/// Public traces, which are not in this repository.
///
/// The environment variable `HOLDFAST_TRACES` names their directory.
enum PublicTrace {
    /// The directory; `nil` if it is not set.
    static let directory: String? = getenv("HOLDFAST_TRACES").map { String(cString: $0) }

    /// The comment of a test that is skipped without them.
    static let hint: Comment = "HOLDFAST_TRACES names no directory of public traces; see Benchmarks/README.md"

    /// Reads all requests of a trace.
    static func read(_ name: String, _ format: TraceFormat) throws -> [TraceRequest] {
        let path = "\(self.directory ?? "")/\(name)"
        let tool = name.hasSuffix(".xz") ? "xz" : "gzip"
        try #require(access(path, R_OK) == 0, "there is no \(path)")
        let pipe = try #require(popen("\(tool) -dc '\(path)'", "r"))
        defer { pclose(pipe) }
        var reader = TraceReader(format: format, fileDescriptor: fileno(pipe))
        var requests: [TraceRequest] = []
        while let request = try reader.next() { requests.append(request) }
        return requests
    }
}
