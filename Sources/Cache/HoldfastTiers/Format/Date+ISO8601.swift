// SPDX-License-Identifier: Apache-2.0

package import HoldfastSystem

extension Date {
    /// The time in UTC as ISO 8601, with as many digits of a second as keep it the same; `nil` if nine are too few.
    package var exactISO8601: String? {
        let whole = self.timeIntervalSinceReferenceDate.rounded(.down)
        // The years 1 to 9999.
        guard (-63_114_076_800..<252_423_993_600).contains(whole) else { return nil }
        let text = Date(timeIntervalSinceReferenceDate: whole).formatted(.iso8601)
        if whole == self.timeIntervalSinceReferenceDate { return text }
        for scale in [1e3, 1e6, 1e9] {
            let fraction = ((self.timeIntervalSinceReferenceDate - whole) * scale).rounded()
            if whole + fraction / scale == self.timeIntervalSinceReferenceDate {
                return "\(text.dropLast()).\(String(Int(scale + fraction)).dropFirst())Z"
            }
        }
        return nil
    }

    /// Reads a time with a time zone, and all digits of its second.
    package init?(exactISO8601 text: String) {
        let parts = text.split(separator: ".", maxSplits: 1)
        let rest = parts.count == 2 ? parts[1] : ""
        let digits = rest.prefix { ("0"..."9").contains($0) }
        guard let start = parts.first, let fraction = Double("0.\(digits)0"),
            let whole = try? Date.ISO8601FormatStyle().parse("\(start)\(rest[digits.endIndex...])")
        else { return nil }
        self = whole + fraction
    }
}
