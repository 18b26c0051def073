// SPDX-License-Identifier: Apache-2.0

/// The fields of a reply to `INFO`.
package struct ServerInfo: Sendable {
    private var fields: [Substring: Substring] = [:]

    /// Parses the text of a reply.
    package init(_ text: String) {
        for line in text.utf8.split(whereSeparator: { $0 == UInt8(ascii: "\r") || $0 == UInt8(ascii: "\n") }) {
            guard let colon = line.firstIndex(of: UInt8(ascii: ":")) else { continue }
            self.fields[Substring(line[..<colon])] = Substring(line[line.index(after: colon)...])
        }
    }

    /// The value of a field.
    package subscript(name: String) -> String? { self.fields[name[...]].map(String.init) }

    /// The value of a field that is a number and not negative.
    package func number(_ name: String) -> UInt64? { self.fields[name[...]].flatMap { UInt64($0) } }

    /// Returns whether this server is a master that was promoted from a replica of another server.
    ///
    /// A server that starts from a snapshot has a former replication id too, but has received nothing as a replica.
    package func isSuccessor(of other: ServerInfo) -> Bool {
        guard self["role"] == "master", self.number("total_net_repl_input_bytes") != 0,
            let former = self["master_replid2"], former.contains(where: { $0 != "0" })
        else { return false }
        if former == other["master_replid"] { return true }
        // The other server may already follow this one.
        return other["role"] == "slave" && self["master_replid"] == other["master_replid"]
    }

    /// How many replicas are online and have answered their master within a number of seconds.
    package func replicas(heardWithin seconds: Int) -> Int {
        self.fields.count { name, value in
            guard name.hasPrefix("slave") else { return false }
            let parts = value.split(separator: ",")
            let lag = parts.first { $0.hasPrefix("lag=") }.flatMap { Int($0.dropFirst(4)) }
            return parts.contains("state=online") && lag ?? 0 < seconds
        }
    }
}
