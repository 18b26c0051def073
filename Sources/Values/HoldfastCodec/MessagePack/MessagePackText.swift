// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

extension MessagePackValue: CustomStringConvertible {
    /// The value as JSON on one line.
    ///
    /// What JSON lacks is an object that names it: `{"$binary":"AQI="}` in Base64, `{"$timestamp":"2026-12-21T07:00:00Z"}`,
    /// `{"$extension":5,"data":"AQI="}` and `{"$double":"NaN"}`. Keys that are not strings are written as strings. Characters
    /// that could change what a terminal shows are escaped.
    public var description: String {
        var text = ""
        self.write(to: &text)
        return text
    }

    private func write(to text: inout String) {
        switch self {
        case .null: text += "null"
        case .bool(let truth): text += truth ? "true" : "false"
        case .integer(let integer): text += "\(integer)"
        case .unsigned(let integer): text += "\(integer)"
        case .double(let number): text += number.isFinite ? "\(number)" : "{\"$double\":\"\(number)\"}"
        case .text(let string): text += Self.escaper.quoted(string)
        case .binary(let bytes): text += "{\"$binary\":\"\(Data(bytes).base64EncodedString())\"}"
        case .timestamp(let seconds, let nanoseconds):
            text += "{\"$timestamp\":\"\(Self.time(seconds: seconds, nanoseconds: nanoseconds))\"}"
        case .ext(let type, let data):
            text += "{\"$extension\":\(type),\"data\":\"\(Data(data).base64EncodedString())\"}"
        case .array(let elements):
            text += "["
            for (index, element) in elements.enumerated() {
                if index > 0 { text += "," }
                element.write(to: &text)
            }
            text += "]"
        case .map(let entries):
            text += "{"
            for (index, entry) in entries.enumerated() {
                if index > 0 { text += "," }
                if case .text(let key) = entry.key {
                    text += Self.escaper.quoted(key)
                } else {
                    text += Self.escaper.quoted(entry.key.description)
                }
                text += ":"
                entry.value.write(to: &text)
            }
            text += "}"
        }
    }

    private static let escaper = JSONEscaper(shortForms: ["\n", "\t"]) {
        switch $0.properties.generalCategory {
        case .control, .format, .lineSeparator, .paragraphSeparator: true
        default: false
        }
    }

    /// A time in ISO 8601, or in seconds if it is too far away for a calendar.
    private static func time(seconds: Int64, nanoseconds: UInt32) -> String {
        let digits = "\(nanoseconds)"
        let fraction = nanoseconds == 0 ? "" : "." + String(repeating: "0", count: 9 - digits.count) + digits
        guard MessagePackTimestamp.calendar.contains(Double(seconds)) else { return "\(seconds)\(fraction)" }
        return Date(timeIntervalSince1970: Double(seconds)).formatted(.iso8601).dropLast() + fraction + "Z"
    }
}
