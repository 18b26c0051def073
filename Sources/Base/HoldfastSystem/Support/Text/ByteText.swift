// SPDX-License-Identifier: Apache-2.0

/// Writes sizes for people.
package enum ByteText {
    /// A size in its largest unit, such as `512 B` or `1.5 KiB`.
    package static func text(_ bytes: Int) -> String {
        guard bytes >= 1024 else { return "\(bytes) B" }
        var (number, units) = (Double(bytes) / 1024, ["KiB", "MiB", "GiB", "TiB"][...])
        while number >= 1023.95, units.count > 1 { (number, units) = (number / 1024, units.dropFirst()) }
        return "\(JSONValue.decimal(number, places: 1).text) \(units[units.startIndex])"
    }
}
