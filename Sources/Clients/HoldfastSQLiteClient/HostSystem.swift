// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// What a database needs of the system.
///
/// Tests change it to run the code for other systems.
package struct HostSystem: Sendable {
    /// The version of the SQLite library.
    package var sqlite = SQLiteVersion.linked
    /// Whether the clock and the addresses of sockets use `/proc`, which macOS does not have.
    package var usesProc = Boot.hasProc
    /// Reads the ID of the current boot.
    package var bootID: @Sendable () -> String? = { Boot.id }

    /// The system on which the process runs.
    package static let current = HostSystem()
}
