// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import HoldfastSystem

/// The time since the machine was booted, including sleep, which all processes of the machine share.
///
/// The clock is `BootTime` minus the offset of the process's time namespace. Containers with their own offset
/// therefore agree with the rest of the machine. The clock restarts at each boot; ``bootID`` identifies the boot.
package struct BootClock: Sendable {
    /// The kernel's ID of the current boot.
    package let bootID: String
    private let offset: Int64

    /// Reads the boot ID and the offset of the time namespace.
    ///
    /// - Throws: `LockError` if the kernel does not provide them. Without a boot ID, leases from before a reboot would
    ///   look valid.
    package init(of host: HostSystem = .current) throws(LockError) {
        guard let bootID = host.bootID() else {
            throw LockError(
                .storeRefused,
                "the SQLite store needs \(Boot.idSource), which cannot be read" + (host.usesProc ? "; mount /proc" : "")
            )
        }
        self.bootID = bootID
        self.offset = host.usesProc ? try Self.namespaceOffset() : 0
    }

    /// Nanoseconds since the machine was booted.
    package var now: Timestamp { Timestamp(nanoseconds: BootTime.now - self.offset) }

    /// Reads the offset of the time namespace in nanoseconds, from the line `boottime SECONDS NANOSECONDS`.
    private static func namespaceOffset() throws(LockError) -> Int64 {
        let offsets = SmallFile.text("/proc/self/timens_offsets")
        guard offsets != nil || SmallFile.link("/proc/self/ns/time") == nil else {
            throw LockError(
                .storeRefused,
                "the SQLite store needs /proc/self/timens_offsets to know the machine's clock, and cannot read it"
            )
        }
        for line in (offsets ?? "").split(separator: "\n") {
            let words = line.split(whereSeparator: \.isWhitespace)
            guard words.count == 3, words[0] == "boottime" || words[0] == "7" else { continue }
            return (Int64(words[1]) ?? 0) * 1_000_000_000 + (Int64(words[2]) ?? 0)
        }
        return 0
    }
}
