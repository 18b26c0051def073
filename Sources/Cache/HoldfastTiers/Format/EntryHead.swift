// SPDX-License-Identifier: Apache-2.0

/// What decides whether an entry is invalidated, for a tier that deletes such entries without reading their values.
package struct EntryHead: Sendable {
    /// The most bytes that an envelope has up to the end of its tags.
    package static let longest = Envelope.longestHead

    private let key: String
    private let envelope: Envelope

    /// The tags of the entry.
    package var tags: [String] { self.envelope.tags }

    /// Reads the first bytes of an envelope; `nil` if they are too few, or something else.
    package init?(_ bytes: ArraySlice<UInt8>, for key: String) {
        var reader = ByteReader(bytes)
        guard let (envelope, _) = try? Envelope.readHead(from: &reader) else { return nil }
        (self.key, self.envelope) = (key, envelope)
    }

    /// Returns for each entry whether it is invalidated.
    package static func areInvalidated(
        _ heads: [EntryHead?],
        by marks: TierMarks,
        generationsOfTags: ([String]) async throws -> [UInt64]
    ) async throws -> [Bool] {
        var view = InvalidationView(marks: marks)
        try await view.read(heads.flatMap { $0?.envelope.tags ?? [] }, by: generationsOfTags)
        return heads.map { head in head.map { view.verdict(on: $0.envelope, for: $0.key).valid == nil } ?? false }
    }
}

extension TierEntry {
    /// The rest of the hold-off of the entry, for which the first bytes of its payload are enough; `nil` without one.
    package var holdOff: Duration? {
        var reader = ByteReader((self.payload ?? [])[...])
        guard let (head, _) = try? Envelope.readHead(from: &reader), head.holdOff > self.age.nanoseconds else {
            return nil
        }
        return .nanoseconds(head.holdOff) - self.age
    }
}
