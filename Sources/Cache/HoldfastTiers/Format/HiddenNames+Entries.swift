// SPDX-License-Identifier: Apache-2.0

// An entry has the names of its tags, by which tiers judge it. Readers need the tags themselves, because loaders inherit
// them. So these and the entity tag, its labels, are encrypted and stand in the place of the entity tag:
//
//     tags: count 1, each length 1, bytes | entity tag
extension HiddenNames {
    /// Returns an entry without a tag or an entity tag in clear.
    ///
    /// - Throws: The error of the encryption.
    package func concealing(_ envelope: Envelope) throws -> Envelope {
        guard !envelope.tags.isEmpty || envelope.entityTag != nil else { return envelope }
        let tags = Set(envelope.tags).sorted()
        var labels: [UInt8] = []
        labels.append(UInt64(tags.count), width: 1)
        for tag in tags {
            labels.append(UInt64(tag.utf8.count), width: 1)
            labels += tag.utf8
        }
        if let entityTag = envelope.entityTag?.utf8, entityTag.count <= Envelope.longestEntityTag {
            labels += entityTag
        }
        var concealed = envelope
        concealed.tags = tags.map { self.names(ofTag: $0)[0] }.sorted()
        concealed.entityTag = try self.sealAsBase64(labels, as: .labels)
        return concealed
    }

    /// Returns an entry with its tags and its entity tag.
    ///
    /// - Throws: ``EntryRejection`` if they cannot be decrypted.
    package func revealing(_ envelope: Envelope) throws(EntryRejection) -> Envelope {
        guard !envelope.tags.isEmpty || envelope.entityTag != nil else { return envelope }
        let labels = envelope.entityTag.flatMap { self.open(base64: $0, as: .labels) } ?? []
        var reader = ByteReader(labels[...])
        guard let count = reader.number(1) else { throw EntryRejection(.notAuthentic, of: envelope) }
        var revealed = envelope
        revealed.tags = []
        for _ in 0..<count {
            guard let length = reader.number(1), let tag = reader.text(Int(length)) else {
                throw EntryRejection(.damaged, of: envelope)
            }
            revealed.tags.append(tag)
        }
        revealed.entityTag = reader.isAtEnd ? nil : String(decoding: reader.rest, as: UTF8.self)
        return revealed
    }
}

extension Envelope {
    /// Removes the tags and the entity tag, which a removal does not need.
    package mutating func dropLabels() {
        self.tags = []
        self.entityTag = nil
    }
}
