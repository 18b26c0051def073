// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// The list of servers that a handle of the client library gets.
///
/// After a failure the library skips one address, so that it would never try half of an even number of them
/// (ZOOKEEPER-2466). One address is then named twice. The library resolves the names again whenever it connects.
enum HostList {
    /// Returns the list without brackets, and with each port after the last colon; this blocks while it resolves names.
    ///
    /// - Parameters:
    ///   - servers: The servers, each as `host:port`.
    ///   - resolve: Returns the addresses of a server in the same form.
    /// - Returns: The servers, separated by commas.
    static func text(of servers: [String], resolve: (String) -> [String] = Self.addresses) -> String {
        let servers = servers.map { $0.filter { $0 != "[" && $0 != "]" } }
        // A name without an address may get one later.
        let addresses = servers.map { server in
            let found = resolve(server)
            return found.count > 1 ? found : [server]
        }
        let all = addresses.flatMap(\.self)
        let repeated = all.count.isMultiple(of: 2) ? all.prefix(1) : []
        return (servers + repeated).joined(separator: ",")
    }

    private static func addresses(of server: String) -> [String] {
        guard let colon = server.lastIndex(of: ":") else { return [] }
        return SystemSocket.addresses(ofHost: String(server[..<colon]), port: String(server[colon...].dropFirst()))
    }
}
