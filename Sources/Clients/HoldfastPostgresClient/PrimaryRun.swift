// SPDX-License-Identifier: Apache-2.0

/// One run of a server that accepts writes, as a login has found it.
package struct PrimaryRun: Sendable {
    /// The place of a server among the physical copies of its data.
    package struct Lineage: Sendable {
        /// Returns the system identifier, and the timeline in hexadecimal digits.
        ///
        /// The timeline in the control file follows a promotion only at the next checkpoint.
        static let question = """
            SELECT pg_catalog.concat_ws(' ', system_identifier, \
            pg_catalog.left(pg_catalog.pg_walfile_name(pg_catalog.pg_current_wal_lsn()), 8)) \
            FROM pg_catalog.pg_control_system()
            """

        /// Equal in all copies.
        fileprivate let system: Substring
        /// Grows with each promotion.
        fileprivate let timeline: UInt32

        /// Reads the answer to the question.
        package init?(_ row: String) {
            let words = row.split(separator: " ")
            guard words.count == 2, let timeline = UInt32(words[1], radix: 16) else { return nil }
            self.system = words[0]
            self.timeline = timeline
        }
    }

    /// An expression for the start of the server, whose text depends on no setting of the session.
    static let startExpression =
        "pg_catalog.encode(pg_catalog.timestamptz_send(pg_catalog.pg_postmaster_start_time()), 'hex')"
    /// The bytes of that text.
    static let startLength = 16

    /// When the server was started, which tells it from its copies.
    let start: String
    /// `nil` if the server does not tell it.
    let lineage: Lineage?

    package init(start: String, lineage: Lineage?) {
        self.start = start
        self.lineage = lineage
    }

    /// Returns whether this server proves that it has taken over from another one.
    package func succeeds(_ other: PrimaryRun) -> Bool {
        guard let own = self.lineage, let others = other.lineage else { return false }
        return own.system == others.system && own.timeline > others.timeline
    }
}
