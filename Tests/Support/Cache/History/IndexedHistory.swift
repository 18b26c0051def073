// SPDX-License-Identifier: Apache-2.0

/// The events of the history of a cache by key and kind, each list in the order of time.
struct IndexedHistory {
    typealias Versioned = (version: UInt64, event: CacheHistoryEvent)
    typealias Call = (version: UInt64, outcome: CacheHistoryEvent.Outcome, event: CacheHistoryEvent)
    typealias Health = (failing: [String], event: CacheHistoryEvent)

    struct Key {
        var reads: [(version: UInt64?, event: CacheHistoryEvent)] = []
        /// The starts of calls, also of those that never ended.
        var begun: [Versioned] = []
        var changes: [Call] = []
        var removals: [Versioned] = []
        var stored: [Versioned] = []
        var rejected: [Versioned] = []
        var deadLetters: [Versioned] = []

        /// The version of the last removal that may have taken effect by a time; 0 for none.
        ///
        /// - Parameters:
        ///   - time: The time.
        ///   - isInSource: Whether it must have reached the source, which a queued one does after its call.
        /// - Returns: The version.
        func lastRemoval(at time: Duration, isInSource: Bool) -> UInt64 {
            let removals = self.removals.filter { removal in
                guard removal.event.time.lowerBound <= time else { return false }
                guard let call = self.changes.last(where: { $0.version == removal.version }) else { return true }
                let isWaiting = isInSource && call.outcome == .queued && call.event.time.upperBound > time
                return call.outcome != .refused && !isWaiting
            }
            return removals.map(\.version).max() ?? 0
        }

        /// When the call has ended that sets a version; `nil` if there is no such call.
        func endOfSet(_ version: UInt64) -> Duration? {
            guard self.begun.contains(where: { $0.version == version && $0.event.method == .set }) else { return nil }
            return self.changes.first { $0.version == version }?.event.time.upperBound ?? IndexedHistory.never
        }
    }

    static let never = Duration.seconds(Int32.max)

    var keys: [String: Key] = [:]
    var health: [Health] = []
    var endings: [CacheHistoryEvent] = []
    var failedCalls: [CacheHistoryEvent] = []
    private var faults: [(fault: CacheHistoryEvent.Fault, event: CacheHistoryEvent)] = []

    init(_ events: [CacheHistoryEvent]) {
        for event in events.sorted(by: { Self.order($0) < Self.order($1) }) {
            switch event.kind {
            case .read(let key, let version): self[key].reads.append((version, event))
            case .changing(let key, let version, let isRemoval):
                self[key].begun.append((version, event))
                if isRemoval { self[key].removals.append((version, event)) }
            case .changed(let key, let version, let outcome):
                self[key].changes.append((version, outcome, event))
                if outcome == .failed, !event.isUpdate { self.failedCalls.append(event) }
            case .stored(let key, let version):
                let version = version ?? self[key].lastRemoval(at: event.time.upperBound, isInSource: true)
                self[key].stored.append((version, event))
            case .rejected(let key, let version): self[key].rejected.append((version, event))
            case .deadLetter(let key, let version): self[key].deadLetters.append((version, event))
            case .health(let failing): self.health.append((failing, event))
            case .ended: self.endings.append(event)
            case .fault(let fault): self.faults.append((fault, event))
            }
        }
    }

    /// By time, and states of the source after all calls, because they refer to them.
    private static func order(_ event: CacheHistoryEvent) -> (Int, Duration) {
        if case .stored = event.kind { (1, event.time.lowerBound) } else { (0, event.time.lowerBound) }
    }

    private subscript(key: String) -> Key {
        get { self.keys[key, default: Key()] }
        _modify { yield &self.keys[key, default: Key()] }
    }

    /// The faults of some kinds that concern a process, or any process, during some time.
    func faults(_ kinds: Set<CacheHistoryEvent.Fault>, of process: Int?, in time: ClosedRange<Duration>)
        -> [CacheHistoryEvent]
    {
        self.faults.filter { fault, event in
            event.time.overlaps(time) && kinds.contains(fault)
                && (process == nil || event.process == nil || event.process == process)
        }.map(\.event)
    }
}

extension CacheHistoryEvent {
    var isUpdate: Bool { if case .update? = self.method { true } else { false } }
}
