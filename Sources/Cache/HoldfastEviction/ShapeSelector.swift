// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// Selects the shape of the default policy.
///
/// A small model of each shape gets a sample of the keys, and the shape whose model has the most hits is used.
///
/// Caffeine's hill climber changes the window a little and observes the hit ratio. It mistakes changes of the traffic
/// for an effect, and cannot cross a valley, such as from a loop to pure recency. Models that get the same requests
/// differ only in their shape. They are compared with McNemar's test: only requests on which two models disagree count,
/// and a lead must be larger than chance explains.
struct ShapeSelector: Sendable {
    /// The shapes, from pure frequency to almost pure recency.
    ///
    /// Each window is about three times the one before.
    ///
    /// The first one does not readmit, which is the only defence against loops of up to 2.5 times the size of the
    /// cache.
    static let shapes: [TinyLFUCore.Shape] = [
        .init(window: 0.01, readmits: false),
        .init(window: 0.01, readmits: true),
        .init(window: 0.05, readmits: true),
        .init(window: 0.15, readmits: true),
        .init(window: 0.4, readmits: true),
        .init(window: 0.95, readmits: true),
    ]
    /// The initial shape.
    static let first = 2

    /// The minimum number of entries of a model, if the cache has as many.
    private static let minimumEntries = 128
    /// The maximum number of entries of a model.
    private static let maximumEntries = 1024
    /// In between, a model has this fraction of the entries of the cache.
    private static let divisor = 16
    /// The number of rounds after which earlier requests count half.
    ///
    /// A round has as many sampled requests as a model has entries.
    private static let memory = 10
    /// The factor by which the longer memory is longer.
    private static let longMemory = 3
    /// The square of the number of standard deviations that a lead must have.
    ///
    /// It is high, because five models are compared at each request, and an unnecessary change costs more than a late
    /// one.
    private static let evidence = 16
    /// The minimum number of rounds between changes.
    ///
    /// In a loop hits come in long runs, which are not independent evidence.
    private static let pause = 4
    /// The number of rounds before a new shape is compared with its model.
    private static let patience = 20
    /// The number of rounds of that comparison.
    private static let trial = 8
    /// The number of rounds that a shape is not used after it has failed the comparison.
    ///
    /// Doubled after each failure.
    private static let distrustTime = 50

    private let capacity: Int
    /// The shapes that have models.
    private let numbers: [Int]
    private var models: ContiguousArray<ShadowCache>
    /// The evidence of a short time, which reacts to changes of the traffic, and of a long time, which detects small
    /// differences.
    private var recent: ShapeScores
    private var lasting: ShapeScores
    /// A bit for each model.
    private let all: UInt8
    /// The shape in use.
    private var current: Int
    /// One in 2^shift hashes is in the sample.
    private var shift = 0
    private var requests = 0
    /// The number of halvings.
    private var periods = 0
    /// The number of sampled requests.
    private var total = 0
    /// The request from which the shape in use is compared with its model.
    private var trialBegin = 0
    /// The hits of the model since then, and those of the cache.
    private var promised = 0
    private var kept = 0
    /// The request until which each shape is not used.
    private var distrust: ContiguousArray<Int>
    /// How often each shape has failed the comparison.
    private var failures: ContiguousArray<Int>
    /// The number of sampled requests in a round.
    private var round = 0
    /// The request from which another shape may be selected.
    private var nextChoice = 0

    init(capacity: Int, seed: UInt64) {
        self.capacity = capacity
        // In a tiny cache several shapes are the same, and one model is enough.
        var numbers: [Int] = []
        var current = 0
        for (number, shape) in Self.shapes.enumerated() {
            let isSame = numbers.last.map { Self.shapes[$0] }.map {
                $0.readmits == shape.readmits
                    && TinyLFUCore.windowCapacity(capacity, shape: $0)
                        == TinyLFUCore.windowCapacity(capacity, shape: shape)
            }
            if isSame != true { numbers.append(number) }
            if number == Self.first { current = numbers.count - 1 }
        }
        self.numbers = numbers
        self.current = current
        self.models = []
        for number in numbers {
            self.models.append(ShadowCache(capacity: capacity, shape: Self.shapes[number], seed: seed))
        }
        self.recent = ShapeScores(shapes: numbers.count)
        self.lasting = self.recent
        self.distrust = ContiguousArray(repeating: 0, count: numbers.count)
        self.failures = self.distrust
        self.all = UInt8(truncatingIfNeeded: 1 << numbers.count - 1)
        self.setRound(entries: 0)
        self.trialBegin = self.round * Self.patience
        self.nextChoice = self.round * Self.pause
    }

    /// The number of the shape in use.
    var number: Int { self.numbers[self.current] }

    /// Whether a hash is in the sample.
    func samples(_ hash: UInt32) -> Bool { Self.isIn(hash, shift: self.shift) }

    private static func isIn(_ hash: UInt32, shift: Int) -> Bool {
        UInt64(hash &* 0xC2B2_AE35) >> UInt64(32 - shift) == 0
    }

    /// Passes a request to the models.
    ///
    /// - Returns: Whether another shape is in use now.
    mutating func access(_ hash: UInt32, weight: Int, isHit: Bool, sketch: FrequencySketch) -> Bool {
        var hits: UInt8 = 0
        for number in self.models.indices where self.models[number].hit(hash) { hits |= 1 << UInt8(number) }
        if hits != self.all {
            for number in self.models.indices where hits & 1 << UInt8(number) == 0 {
                self.models[number].insert(hash, weight: weight, sketch: sketch)
            }
        }
        let hit = hits >> UInt8(self.current) & 1 != 0
        let disagreeing = hit ? ~hits & self.all : hits
        if disagreeing != 0 {
            for number in self.models.indices where disagreeing >> UInt8(number) & 1 != 0 {
                self.recent.count(number, isGain: !hit)
                self.lasting.count(number, isGain: !hit)
            }
        }
        if hit { self.promised += 1 }
        if isHit { self.kept += 1 }
        self.total += 1
        if self.total == self.trialBegin { (self.promised, self.kept) = (0, 0) }
        self.requests += 1
        if self.requests >= self.round * Self.memory { self.forget() }
        guard disagreeing != 0 || hit != isHit, self.total >= self.nextChoice else { return false }
        return self.choose()
    }

    /// Changes the weight of a key, or removes it (`weight` 0).
    mutating func change(_ hash: UInt32, weight: Int, sketch: FrequencySketch) {
        guard self.samples(hash) else { return }
        for number in self.models.indices { self.models[number].change(hash, weight: weight, sketch: sketch) }
    }

    /// Adjusts the sample to the number of entries in the cache.
    mutating func fit(entries: Int, sketch: FrequencySketch) {
        let target = min(max(entries / Self.divisor, Self.minimumEntries), Self.maximumEntries)
        guard entries >> self.shift > target else { return }
        self.shift += 1
        let shift = self.shift
        for number in self.models.indices {
            self.models[number].thin(to: max(1, self.capacity >> shift), sketch: sketch) { Self.isIn($0, shift: shift) }
        }
        self.forget()
        self.setRound(entries: entries)
    }

    /// Makes earlier requests count half; those of the longer memory less often.
    private mutating func forget() {
        self.requests = 0
        self.promised /= 2
        self.kept /= 2
        self.recent.halve()
        self.periods += 1
        if self.periods % Self.longMemory == 0 { self.lasting.halve() }
    }

    private mutating func setRound(entries: Int) {
        self.round = max(entries >> self.shift, min(Self.minimumEntries, self.capacity))
    }

    private mutating func choose() -> Bool {
        if self.isBroken() {
            self.distrust[self.current] = self.total + self.round * Self.distrustTime << self.failures[self.current]
            self.failures[self.current] = min(self.failures[self.current] + 1, 8)
            self.begin(self.recent.best(among: self.isTrusted) ?? self.current)
            return true
        }
        guard
            let best = self.recent.surelyBest(evidence: Self.evidence, among: self.isTrusted)
                ?? self.lasting.surelyBest(evidence: Self.evidence, among: self.isTrusted)
        else { return false }
        // One step at a time towards recency: entries that the main queue gives up are lost, while a window that is too
        // small grows quickly.
        self.begin(best < self.current ? best : (self.current + 1...best).first(where: self.isTrusted) ?? best)
        return true
    }

    private func isTrusted(_ number: Int) -> Bool {
        number != self.current && self.distrust[number] <= self.total
    }

    /// Whether the cache has far fewer hits than its model.
    ///
    /// A sampled loop may fit into the model although the loop is a little longer than the cache.
    private func isBroken() -> Bool {
        guard self.total >= self.trialBegin + self.round * Self.trial else { return false }
        let gap = self.promised - self.kept
        return gap * 4 > self.promised && gap * gap > Self.evidence * self.promised
    }

    private mutating func begin(_ number: Int) {
        self.current = number
        self.recent.clear()
        self.lasting.clear()
        self.trialBegin = self.total + self.round * Self.patience
        self.nextChoice = self.total + self.round * Self.pause
    }
}

/// How often each model had a hit that the model of the current shape missed, and the reverse.
struct ShapeScores: Sendable {
    private var gains: ContiguousArray<Int>
    private var losses: ContiguousArray<Int>

    init(shapes: Int) {
        self.gains = ContiguousArray(repeating: 0, count: shapes)
        self.losses = self.gains
    }

    /// Records a request on which a model and that of the current shape disagree.
    mutating func count(_ number: Int, isGain: Bool) {
        if isGain { self.gains[number] += 1 } else { self.losses[number] += 1 }
    }

    /// Makes earlier requests count half.
    mutating func halve() {
        for number in self.gains.indices {
            self.gains[number] /= 2
            self.losses[number] /= 2
        }
    }

    /// Clears the scores, because another shape is in use.
    mutating func clear() {
        for number in self.gains.indices {
            self.gains[number] = 0
            self.losses[number] = 0
        }
    }

    /// The model with the largest lead over the current shape, even if all are behind it.
    func best(among isAllowed: (Int) -> Bool) -> Int? {
        self.gains.indices.filter(isAllowed).max {
            self.gains[$0] - self.losses[$0] < self.gains[$1] - self.losses[$1]
        }
    }

    /// The model with the largest lead over the current shape, if chance does not explain the lead.
    ///
    /// - Parameters:
    ///   - evidence: The square of the required number of standard deviations. By chance alone, a request on which two
    ///     models disagree is a gain or a loss with equal probability.
    ///   - isAllowed: The models to choose from.
    /// - Returns: The number of the model; `nil` if no lead is large enough.
    func surelyBest(evidence: Int, among isAllowed: (Int) -> Bool) -> Int? {
        var (best, most): (Int?, Int) = (nil, 0)
        for number in self.gains.indices where isAllowed(number) {
            let lead = self.gains[number] - self.losses[number]
            let disagreements = self.gains[number] + self.losses[number]
            if lead > most, lead * lead > evidence * disagreements { (best, most) = (number, lead) }
        }
        return best
    }
}

/// The shape of several shards of one memory.
///
/// The selector of one shard writes it, and the others read it.
final class SharedShape: Sendable {
    private let shape: Atomic<Int>

    init(_ number: Int) { self.shape = Atomic(number) }

    /// The number of the shape.
    var number: Int { self.shape.load(ordering: .relaxed) }

    func write(_ number: Int) { self.shape.store(number, ordering: .relaxed) }
}
