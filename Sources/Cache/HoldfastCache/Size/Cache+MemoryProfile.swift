// SPDX-License-Identifier: Apache-2.0

extension Cache {
    /// Measures what fills the memory.
    ///
    /// Measures up to 10,000 entries, fewer if they have many parts, and does not count as a read. Other threads can use
    /// the cache meanwhile.
    ///
    /// - Parameter largest: The number of entries to name, up to 100.
    /// - Returns: The profile.
    public func memoryProfile(largest: Int = 10) -> MemoryProfile {
        self.typed.profile(ofCacheNamed: self.name, largest: largest)
    }
}

extension TypedMemory {
    func profile(ofCacheNamed name: String, largest: Int) -> MemoryProfile {
        let largest = min(max(0, largest), MemoryProfile.maximumLargest)
        let sample = MemorySample(of: self, size: MemoryProfile.sampleSize, heaviest: largest)
        let all = sample.heaviest + sample.others
        func sum(_ entries: [MemorySample<Key, Value>.Entry]) -> Double { Double(entries.reduce(0) { $0 + $1.bytes }) }
        // Where the total is known, the sample only divides it.
        let scale =
            self.sizer.capacity.isBytes
            ? max(0, Double(sample.weight) - sum(sample.heaviest)) / max(1, sum(sample.others)) : sample.scale
        func scaled(_ number: Int, by scale: Double) -> Int { Int(min((Double(number) * scale).rounded(), 0x1p50)) }
        var (sampled, sizes) = (GroupSizes(), GroupSizes())
        for entry in sample.heaviest { sizes.add(self.group(of: entry.key), bytes: entry.bytes) }
        for entry in sample.others { sampled.add(self.group(of: entry.key), bytes: entry.bytes) }
        for group in sampled.groups {
            let entries = scaled(group.entries, by: sample.scale)
            sizes.add(group.name, entries: entries, bytes: scaled(group.bytes, by: scale))
        }
        let groups = sizes.groups
        var profile = MemoryProfile(cache: name, capacity: self.sizer.capacity)
        profile.entries = sample.count
        profile.bytes = self.sizer.capacity.isBytes ? sample.weight : groups.reduce(0) { $0 + $1.bytes }
        profile.examined = min(all.count, sample.count)
        profile.incomplete = min(all.count { $0.isIncomplete }, sample.count)
        profile.groups = groups
        profile.largest = all.sorted { $0.bytes > $1.bytes }.prefix(largest).map {
            MemoryProfile.Entry(key: ($0.key as? any CacheKey)?.name ?? String(describing: $0.key), bytes: $0.bytes)
        }
        return profile
    }

    func profileGroup(of key: BoxedKey) -> String { self.group(of: key.unboxed()) }

    private func group(of key: Key) -> String {
        if let group = self.sizer.group { return group(key).cut(to: KeyGroup.longestName) }
        return (key as? any CacheKey).map { KeyGroup.name(of: $0.name) } ?? CacheLimits.otherGroup
    }
}

extension AsyncCache {
    /// Measures what fills the memory of this process, as ``Cache/memoryProfile(largest:)`` does.
    ///
    /// - Parameter largest: The number of entries to name, up to 100.
    /// - Returns: The profile.
    public func memoryProfile(largest: Int = 10) -> MemoryProfile { self.memory.memoryProfile(largest: largest) }
}

extension CacheService {
    /// Measures what fills the memory of each cache, as ``Cache/memoryProfile(largest:)`` does.
    ///
    /// - Parameter largest: The number of entries to name for each cache, up to 100.
    /// - Returns: The profiles, sorted by the names of the caches.
    public func memoryProfiles(largest: Int = 10) -> [MemoryProfile] {
        self.caches.map { $0.memory.profile(ofCacheNamed: $0.name, largest: largest) }
            .sorted { $0.cache < $1.cache }
    }
}
