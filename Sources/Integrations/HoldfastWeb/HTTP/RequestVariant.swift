// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || HTTPClient
package import HTTPTypes
import HoldfastCore
import Synchronization

/// The headers of a request that are part of its key: all that are not known to be harmless.
package struct RequestVariant: Sendable {
    /// The headers that name the site that a request is for, which nobody needs to be told of.
    private static let siteNames: Set<String> = [
        "origin", "forwarded", "host", "x-forwarded-host", "x-forwarded-port", "x-forwarded-prefix",
        "x-forwarded-proto",
    ]

    /// The headers that name a host or a port.
    package static let hostNames = ["Host", "X-Forwarded-Host", "X-Forwarded-Port"].map { HTTPField.Name(valid: $0) }

    /// A hash of the names and values; empty if there are none.
    package let digest: String

    /// The names of the headers that are in the key only because nothing says that they are harmless.
    package let unknownNames: [String]

    /// Selects the headers of a request.
    ///
    /// - Parameters:
    ///   - fields: The headers.
    ///   - included: Headers that are part of the key even if they are known to be harmless.
    ///   - harmless: Further headers that no response depends on.
    package init(of fields: HTTPFields, including included: [HTTPField.Name], ignoring harmless: [HTTPField.Name]) {
        var parts: [(name: String, value: String)] = []
        var unknown: Set<String> = []
        for field in fields where !harmless.contains(field.name) {
            let name = field.name.canonicalName
            if included.contains(field.name) {
                parts.append((name, field.value))
            } else if let value = HarmlessHeaders.significantPart(of: field.value, named: name) {
                parts.append((name, value))
                if !Self.siteNames.contains(name) { unknown.insert(name) }
            }
        }
        // The sort is stable, so the values of one header keep their order.
        parts.sort { $0.name < $1.name }
        self.digest = parts.isEmpty ? "" : Credentials.digest(of: parts.flatMap { [$0.name, $0.value] })
        self.unknownNames = unknown.sorted()
    }
}

/// Keeps a header that differs in each request from filling a cache with responses that nobody asks for again.
///
/// The first variants are stored at once, and any further one from its second request on. A table of a fixed size
/// remembers the recent variants, as the doorkeeper of TinyLFU does.
package final class VariantFilter: Sendable {
    private struct State {
        var recent = [UInt32](repeating: 0, count: 1 << 14)
        var freeAdmissions = 16
    }

    private let state = Mutex(State())

    package init() {}

    /// Notes a request, and returns whether it takes part in caching.
    package func admits(_ variant: RequestVariant) -> Bool {
        guard !variant.digest.isEmpty else { return true }
        let hash = FNV1a.hash(variant.digest.utf8)
        let fingerprint = UInt32(truncatingIfNeeded: hash >> 32)
        return self.state.withLock { state in
            let index = Int(hash % UInt64(state.recent.count))
            if exchange(&state.recent[index], with: fingerprint) == fingerprint { return true }
            guard state.freeAdmissions > 0 else { return false }
            state.freeAdmissions -= 1
            return true
        }
    }
}
#endif
