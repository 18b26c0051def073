// SPDX-License-Identifier: Apache-2.0

import HoldfastTesting
import Synchronization

/// Ports that stay reserved until the test process ends, such as the second port of a server.
package enum SparePort {
    private static let reserved = Mutex<[ReservedPort]>([])

    /// Returns a port that refuses connections until the test starts a server on it.
    package static func reserve() throws -> UInt16 {
        let port = try ReservedPort()
        Self.reserved.withLock { $0.append(port) }
        return port.number
    }

    /// Returns the address of such a port, as it is written in URLs.
    package static func address() throws -> String { "127.0.0.1:\(try Self.reserve())" }
}
