// SPDX-License-Identifier: Apache-2.0

/// The invalidations of tags that no entry carries, in 16 bytes each, for loads that learn their tags late.
struct DroppedTags {
    /// Generations by the hashes of tags.
    private struct Half {
        var generations: [Int: UInt64] = [:]
        var highest: UInt64 = 0
    }

    /// The number of tags at which the older half is forgotten although a load may need it.
    private static let halfSize = 150_000

    private var young = Half()
    private var old = Half()
    /// The highest generation that was forgotten, which applies to all tags.
    private var floor: UInt64 = 0

    var isEmpty: Bool { self.young.generations.isEmpty && self.old.generations.isEmpty }

    /// Returns the generation of the last invalidation of a tag, or a higher one.
    func generation(of tag: String) -> UInt64 {
        guard !self.isEmpty else { return self.floor }
        let hash = tag.hashValue
        return max(self.floor, self.young.generations[hash] ?? 0, self.old.generations[hash] ?? 0)
    }

    mutating func add(_ tag: String, generation: UInt64) {
        guard generation > self.floor else { return }
        if self.young.generations.count >= Self.halfSize {
            self.forget(upTo: .max)
        }
        self.young.generations[tag.hashValue] = max(generation, self.generation(of: tag))
        self.young.highest = max(self.young.highest, generation)
    }

    /// Forgets the older half, unless it has an invalidation after a generation.
    mutating func forget(upTo generation: UInt64) {
        guard self.old.highest <= generation else { return }
        self.floor = max(self.floor, self.old.highest)
        self.old = exchange(&self.young, with: Half())
    }
}
