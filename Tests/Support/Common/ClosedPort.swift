// SPDX-License-Identifier: Apache-2.0

/// Addresses of the loopback device that refuse connections: for tests of what is said when no server is there.
///
/// Their ports are reserved, so that the system gives them to nobody else while this process lives.
package enum ClosedPort {
    /// Three of them, as they are written in URLs.
    package static let addresses: [String] = (0..<3).map { _ in Self.reserve() }

    /// One of them.
    package static var address: String { Self.addresses[0] }

    private static func reserve() -> String {
        guard let address = try? SparePort.address() else { preconditionFailure("no port is free") }
        return address
    }
}
