// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The beginning of the keys of cached HTTP responses, by which an operator finds a URL although no key shows one.
package enum PageKey {
    /// Returns what the keys for a path begin with, whatever their host, query and headers are.
    ///
    /// - Parameter url: A path, or a URL with or without its scheme.
    /// - Returns: Half of a SHA-256 hash of the path, and a slash.
    package static func prefix(of url: String) -> String {
        var path = url.prefix { $0 != "?" && $0 != "#" }
        if !path.hasPrefix("/") {
            let host = path.firstRange(of: "://")?.upperBound ?? path.startIndex
            path = path[host...].drop { $0 != "/" }
        }
        // The client of the cache normalizes escapes, and a server does not.
        let decoded = PercentEncoding.decode(path) ?? String(path)
        return Hex.text(of: Array(SHA256.hash(Array((decoded.isEmpty ? "/" : decoded).utf8)).prefix(16))) + "/"
    }
}
