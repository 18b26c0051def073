// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastOperators
package import HoldfastSystem

/// The value of an entry as text, or the reason why it is not shown.
package struct ShownValue: Sendable {
    /// The kind of result.
    package enum Form: String, Sendable {
        case json, text, absent, encrypted, binary, undecodable
        case tooLarge = "too-large"
    }

    /// The most bytes that are shown.
    package static let limit = 256 << 10

    /// The kind of result.
    package let form: Form
    /// The value for the forms `json` and `text`; otherwise the reason as a sentence.
    package let text: String
    private let entry: JSONValue

    init(_ view: CacheEntryView) {
        self.entry = view.json()
        (self.form, self.text) = Self.read(view)
    }

    private static func read(_ view: CacheEntryView) -> (Form, String) {
        if case .unreadable = view.inspection.content { return (.undecodable, "The entry \(view.absence ?? "").") }
        guard view.absence == nil, let envelope = view.envelope else {
            return (.absent, "The key \(view.absence ?? "").")
        }
        guard envelope.form?.keyID == nil else {
            return (.encrypted, "The value is encrypted; `holdfast cache get --key-file` prints it.")
        }
        func tooLarge(_ size: Int) -> (Form, String) {
            (
                .tooLarge,
                "The value has \(size) bytes, and at most \(Self.limit) are shown; `holdfast cache get` prints it."
            )
        }
        // Checked before the value is decompressed.
        let size = max(envelope.form?.decodedSize ?? 0, envelope.payload.count)
        guard size <= Self.limit else { return tooLarge(size) }
        let bytes: ArraySlice<UInt8>
        do throws(ValueRejection) { bytes = try view.bytes?.get() ?? [] } catch {
            return (.undecodable, "The value cannot be read: \(error.sentence).")
        }
        if let json = view.formats.json(bytes, envelope.codec) {
            return json.bytes.count <= Self.limit ? (.json, json.text) : tooLarge(json.bytes.count)
        }
        guard envelope.codec != ValueCodec.json.rawValue else { return (.undecodable, "The value is not valid JSON.") }
        if !bytes.contains(where: { $0 < 0x20 && ![0x09, 0x0A, 0x0D].contains($0) }),
            let text = String(validating: bytes, as: UTF8.self)
        {
            return (.text, text)
        }
        let facts = "\(ValueCodec.name(of: envelope.codec)), \(bytes.count) bytes"
        return (.binary, "The value is not text (\(facts)); `holdfast cache get --raw` prints its bytes.")
    }

    /// The result for scripts.
    package var json: JSONValue {
        let isShown = self.form == .json || self.form == .text
        return .object([
            "entry": self.entry, "form": .string(self.form.rawValue), "text": .optional(isShown ? self.text : nil),
            "message": .optional(isShown ? nil : self.text),
        ])
    }
}
