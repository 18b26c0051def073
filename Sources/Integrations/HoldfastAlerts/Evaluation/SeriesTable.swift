// SPDX-License-Identifier: Apache-2.0

/// Finds by how much counters grow from one snapshot to the next.
struct SeriesTable: Sendable {
    /// What a sample adds.
    struct Change: Sendable {
        /// By how much the counter has grown.
        var increase = 0.0
        /// Whether the counter started again at 0.
        var isRestarted = false
    }

    private struct Key: Hashable {
        let name: String
        let labels: [String: String]

        init(_ sample: MetricSample) {
            self.name = sample.name
            self.labels = sample.labels
        }
    }

    private struct Known {
        var value: Double
        var snapshot: Int
        var seenAt: Duration
    }

    /// The process that a series comes from.
    private struct Source: Hashable {
        let job: String?
        let instance: String?

        init(_ sample: MetricSample) {
            self.job = sample.labels["job"]
            self.instance = sample.labels["instance"]
        }
    }

    /// The largest number of series.
    ///
    /// Others are ignored.
    let capacity: Int
    /// How long a series is remembered without a sample.
    private static let memory: Duration = .seconds(86_400)
    private var known: [Key: Known] = [:]
    private var sources: Set<Source> = []
    private var formerSources: Set<Source> = []
    private var snapshot = 0
    private var now: Duration = .zero
    private var nextCleanUp: Duration = .zero
    private var wasFull = false

    init(capacity: Int) { self.capacity = capacity }

    /// Begins a snapshot.
    mutating func begin(at time: AlertTime) {
        self.formerSources = self.sources
        self.sources.removeAll(keepingCapacity: true)
        self.snapshot &+= 1
        self.now = time.observed
        if self.now >= self.nextCleanUp {
            self.nextCleanUp = self.now + .seconds(3600)
            self.known = self.known.filter { self.now - $0.value.seenAt < Self.memory }
        }
    }

    /// Notes that a process answered.
    mutating func noteSource(of sample: MetricSample) {
        if self.sources.count < self.capacity { self.sources.insert(Source(sample)) }
    }

    /// Adds a sample.
    ///
    /// - Returns: What changed, or `nil` if the sample must be ignored.
    mutating func add(_ sample: MetricSample) -> Change? {
        let key = Key(sample)
        let entry = Known(value: sample.value, snapshot: self.snapshot, seenAt: self.now)
        guard let former = self.known[key] else {
            guard self.known.count < self.capacity else {
                self.wasFull = true
                return nil
            }
            self.known[key] = entry
            // Programs create some series at the first event. If the program answered before, all of the value is new.
            let isNew = !self.wasFull && self.formerSources.contains(Source(sample))
            return Change(increase: isNew ? max(sample.value, 0) : 0)
        }
        guard former.snapshot != self.snapshot else { return nil }
        self.known[key] = entry
        guard sample.value < former.value else { return Change(increase: sample.value - former.value) }
        return Change(increase: max(sample.value, 0), isRestarted: true)
    }
}
