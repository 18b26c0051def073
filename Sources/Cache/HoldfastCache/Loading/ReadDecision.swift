// SPDX-License-Identifier: Apache-2.0

/// What a read does with the state of a key in memory.
enum ReadDecision: Sendable, Hashable {
    /// Return the entry, which is a hit without a reason why it is stale.
    case serve(CacheEvent.StaleReason?)
    /// The same, and load the key in the background if a load may begin.
    case refresh(CacheEvent.StaleReason?)
    /// Throw the error of the last load.
    case fail
    /// Wait for the load in progress; the entry may serve as a stale value or not.
    case join(keepsStale: Bool)
    /// Begin a load and wait for it.
    case load(keepsStale: Bool)

    /// All that the decision depends on.
    struct Situation: Sendable {
        /// The level of the read.
        var level = CacheOptions.Consistency.memory
        /// The entry by its own lifetime; `nil` if there is none.
        var entry: MemoryFreshness?
        /// Whether the entry may have missed a change, because messages were lost.
        var isUnconfirmed = false
        var isShared = false
        var isTierDown = false
        /// Whether the last load has failed a moment ago.
        var hasFailure = false
        /// Whether a load is in progress whose result the read can use.
        var hasLoad = false
    }

    /// Whether the read begins a load, if it may.
    var beginsLoad: Bool {
        switch self {
        case .refresh, .load: true
        case .serve, .fail, .join: false
        }
    }

    /// Whether the entry is the stale value of a load or of its caller.
    var keepsStale: Bool {
        switch self {
        case .refresh: true
        case .join(let keepsStale), .load(let keepsStale): keepsStale
        case .serve, .fail: false
        }
    }

    init(_ key: Situation) {
        // While the tier is down, memory keeps the load off the source. Its entries are checked when the tier is back.
        let needsCheck = key.isUnconfirmed && !key.isTierDown
        switch (key.level, needsCheck ? nil : key.entry) {
        case (.memory, .fresh?): self = .serve(key.isUnconfirmed ? .tierOutage : nil)
        case (.memory, .backingOff?): self = .serve(.resting)
        case (.memory, .refreshing?): self = key.hasLoad ? .serve(nil) : .refresh(nil)
        case (.memory, .revalidating?): self = key.hasLoad ? .serve(.revalidating) : .refresh(.revalidating)
        case (.confirmed, .fresh?) where !key.isShared, (.confirmed, .refreshing?) where !key.isShared:
            self = .serve(nil)
        case _ where key.hasFailure && key.level != .source: self = .fail
        default:
            // The load of a shared cache gets a stale value from the tier, which knows whether it was removed.
            let keepsStale = key.entry != nil && (key.level == .memory ? !needsCheck : !key.isShared)
            self = key.hasLoad ? .join(keepsStale: keepsStale) : .load(keepsStale: keepsStale)
        }
    }
}

extension MemoryCounts {
    /// Counts a read; stale values are counted where they are returned.
    mutating func count(_ decision: ReadDecision, isNegative: Bool) {
        switch decision {
        case .serve(let reason), .refresh(let reason): if reason == nil { self.countHit(isNegative: isNegative) }
        case .fail, .load: self.misses &+= 1
        case .join:
            self.misses &+= 1
            self.joins &+= 1
        }
    }
}

extension CacheGroupStatistics {
    /// Counts a read by the same rules.
    mutating func count(_ decision: ReadDecision, isNegative: Bool) {
        var counts = MemoryCounts()
        counts.count(decision, isNegative: isNegative)
        self.hits &+= counts.hits
        self.negativeHits &+= counts.negativeHits
        self.misses &+= counts.misses
        self.joins &+= counts.joins
    }
}
