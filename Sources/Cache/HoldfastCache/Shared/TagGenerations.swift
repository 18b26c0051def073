// SPDX-License-Identifier: Apache-2.0

/// The generations of the tags of some entries.
///
/// Tags are compared by bytes, as a tier does.
struct TagGenerations: Sendable {
    private var generations: [[UInt8]: UInt64] = [:]

    /// Reads the generations of all tags, each once.
    ///
    /// - Parameters:
    ///   - envelopes: The entries.
    ///   - ask: Reads the generations of up to ``CacheLimits/maximumBatch`` tags.
    /// - Throws: The error of `ask`.
    init(of envelopes: [Envelope], _ ask: ([String]) async throws -> [UInt64]) async throws {
        var tags: [[UInt8]: String] = [:]
        for tag in envelopes.lazy.flatMap(\.tags) { tags[Array(tag.utf8)] = tag }
        for batch in Array(tags.values).batches {
            for (tag, generation) in zip(batch, try await ask(batch)) { self.generations[Array(tag.utf8)] = generation }
        }
    }

    /// The generation of a tag.
    subscript(tag: String) -> UInt64? { self.generations[Array(tag.utf8)] }
}

extension TierMarks {
    /// Whether an entry is valid, apart from the generations of its tags.
    func admits(_ envelope: Envelope, for key: String) -> Bool {
        self.admits(key, since: envelope.generation)
            && (envelope.generation >= self.current || !envelope.tags.contains(CacheLimits.anyTag))
    }
}

extension Array {
    /// The elements in groups that fit into one call of a tier, in order.
    package var batches: [[Element]] { self.chunked(by: CacheLimits.maximumBatch) }
}
