// SPDX-License-Identifier: Apache-2.0

/// Why an entry of a tier is not used, by kind and in words.
package struct EntryRejection: Error, Hashable {
    /// The kind.
    package let reason: ValueRejection
    /// The cause as a part of a sentence, which never contains the value.
    package let detail: String

    /// The value of an entry cannot be used.
    package init(_ reason: ValueRejection, of envelope: Envelope) {
        let form = envelope.form ?? PackedForm(decodedSize: envelope.payload.count)
        let fact: String? =
            switch reason {
            case .schema: "\(form.schema)"
            case .unknownKey, .notAuthentic: form.keyID.map { "key \(SealedValue.text(ofKeyID: $0))" }
            case .unknownCompression: "id \(form.compression)"
            case .tooLarge: "\(form.decodedSize) bytes"
            case .notEncrypted, .damaged, .undecodable, .invalid: nil
            }
        self.reason = reason
        self.detail = reason.sentence + (fact.map { " (\($0))" } ?? "")
    }

    /// The entry is of another codec, which has this name.
    package init(codec: String) {
        (self.reason, self.detail) = (.undecodable, "it was made by another codec (\(codec))")
    }

    /// The value was written from a type with other properties.
    package static let otherShape = EntryRejection(
        reason: .schema,
        detail: "it was written from another shape of its type"
    )

    private init(reason: ValueRejection, detail: String) {
        self.reason = reason
        self.detail = detail
    }

    /// The bytes cannot be read as an entry.
    package init(_ fault: Envelope.Fault) {
        (self.reason, self.detail) =
            switch fault {
            case .foreign: (.undecodable, "not an entry of this library, or of an unknown version")
            case .damaged: (.damaged, "truncated, changed, or of another key")
            case .tooLarge: (.tooLarge, "larger than maximumSharedValue")
            }
    }
}

/// An error of a codec that has read a value and found it not valid, which counts as ``ValueRejection/invalid``.
package protocol FailedValueCheck: Error {}

extension ValueRejection {
    /// The reason as a part of a sentence.
    package var sentence: String {
        switch self {
        case .schema: "it has another schema version"
        case .notEncrypted: "it is not encrypted"
        case .unknownKey: "it is encrypted with a key that is not here"
        case .notAuthentic: "its key does not open it; it was changed, or another process has a different key"
        case .unknownCompression: "it has a compression that is not configured"
        case .tooLarge: "it exceeds the size limit"
        case .damaged: "it cannot be decompressed"
        case .undecodable: "its codec cannot decode it"
        case .invalid: "the validation of the cache rejects it"
        }
    }
}
