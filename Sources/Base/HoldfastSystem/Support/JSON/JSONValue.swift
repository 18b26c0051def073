// SPDX-License-Identifier: Apache-2.0

/// JSON for output.
///
/// Members keep their order, and characters that are not safe on a terminal are escaped.
///
/// `JSONEncoder` would pass such characters on.
package indirect enum JSONValue: Sendable, Hashable {
    /// Null.
    case null
    /// A Boolean value.
    case bool(Bool)
    /// A whole number.
    case integer(Int64)
    /// A number with a fixed number of decimals.
    case decimal(Double, places: Int)
    /// A string.
    case string(String)
    /// A list.
    case array([JSONValue])
    /// An object.
    case object(JSONObject)
    /// A value that is already valid JSON.
    case json(JSONText)

    /// A string, or null.
    package static func optional(_ text: String?) -> JSONValue { text.map(JSONValue.string) ?? .null }

    /// The value on one line.
    package var text: String {
        var text = ""
        self.write(to: &text)
        return text
    }

    private func write(to text: inout String) {
        switch self {
        case .null: text += "null"
        case .bool(let value): text += value ? "true" : "false"
        case .integer(let number): text += String(number)
        case .decimal(let number, let places): text += Self.decimal(number, places: places)
        case .string(let string): text += Self.escaper.quoted(string)
        case .json(let json): text += json.line
        case .array(let values): Self.write(values, between: "[", and: "]", to: &text) { $0.write(to: &$1) }
        case .object(let members):
            Self.write(members.members, between: "{", and: "}", to: &text) { member, text in
                text += Self.escaper.quoted(member.name)
                text += ":"
                member.value.write(to: &text)
            }
        }
    }

    private static func write<Element>(
        _ elements: [Element],
        between open: String,
        and close: String,
        to text: inout String,
        each: (Element, inout String) -> Void
    ) {
        text += open
        for (index, element) in elements.enumerated() {
            if index > 0 { text += "," }
            each(element, &text)
        }
        text += close
    }

    /// DEL, C1 control characters and characters that change the direction of text are not safe on a terminal.
    private static let escaper = JSONEscaper(shortForms: ["\n", "\t"]) {
        (0x7F...0x9F).contains($0.value) || (0x2028...0x202E).contains($0.value) || (0x2066...0x2069).contains($0.value)
    }

    private static func decimal(_ number: Double, places: Int) -> String {
        guard number.isFinite, abs(number) < 1e15 else { return "null" }
        var scale = 1.0
        for _ in 0..<places { scale *= 10 }
        let scaled = Int64((abs(number) * scale).rounded())
        let whole = scaled / Int64(scale)
        let sign = number < 0 && scaled != 0 ? "-" : ""
        guard places > 0 else { return "\(sign)\(whole)" }
        let fraction = String(scaled % Int64(scale))
        return "\(sign)\(whole).\(String(repeating: "0", count: places - fraction.count))\(fraction)"
    }
}
