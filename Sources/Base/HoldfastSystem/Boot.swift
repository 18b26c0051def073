// SPDX-License-Identifier: Apache-2.0

/// The current boot of the machine.
package enum Boot {
    /// The kernel's random ID of this boot, or `nil` if it cannot be read.
    package static var id: String? {
        #if canImport(Darwin)
        var bytes = [UInt8](repeating: 0, count: 64)
        var size = bytes.count
        guard sysctlbyname(Self.idSource, &bytes, &size, nil, 0) == 0 else { return nil }
        let id = String(decoding: bytes.prefix { $0 != 0 }, as: UTF8.self)
        #else
        let id = String(SmallFile.text(Self.idSource)?.prefix { !$0.isWhitespace } ?? "")
        #endif
        return id.utf8.count >= 32 ? id : nil
    }

    #if canImport(Darwin)
    /// Where the ID comes from.
    package static let idSource = "kern.bootsessionuuid"
    /// Whether the system is one that has `/proc`.
    package static let hasProc = false
    #else
    /// Where the ID comes from.
    package static let idSource = "/proc/sys/kernel/random/boot_id"
    /// Whether the system is one that has `/proc`.
    package static let hasProc = true
    #endif
}
