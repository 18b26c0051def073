// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

extension HistoryChecker {
    /// Groups the events by attempt.
    static func attempts(in events: [HistoryEvent]) -> [HistoryAttempt] {
        var attempts: [Int: HistoryAttempt] = [:]
        for event in events {
            guard let resource = event.resource else { continue }
            attempts[event.attempt, default: HistoryAttempt(requested: event, resource: resource)].add(event)
        }
        return attempts.sorted { $0.key < $1.key }.map(\.value)
    }

    /// Checks that conflicting holds of a resource do not overlap, in the order in which they start.
    static func exclusion(_ holds: [HistoryAttempt]) -> [Violation] {
        let beliefs = holds.flatMap(\.beliefs).filter { $0.from < $0.until }
            .sorted { ($0.from, $0.event.index) < ($1.from, $1.event.index) }
        var active: [HistoryAttempt.Belief] = []
        var violations: [Violation] = []
        for belief in beliefs {
            active.removeAll { $0.until <= belief.from }
            if !belief.mode.isCompatible(with: active.map(\.mode)),
                let other = active.filter({ !belief.mode.isCompatible(with: [$0.mode]) })
                    .max(by: { $0.until < $1.until }) ?? active.min(by: { $0.until < $1.until })
            {
                let overlap = belief.from.duration(to: min(other.until, belief.until))
                violations.append(
                    Violation(
                        rule: .exclusion,
                        message: "two holders for \(overlap)",
                        first: other.event,
                        second: belief.event,
                        overlap: overlap
                    )
                )
            }
            active.append(belief)
        }
        return violations
    }

    /// Checks that tokens are unique and higher than all tokens that were returned before the request was sent.
    func tokens(_ holds: [HistoryAttempt]) -> [Violation] {
        var violations: [Violation] = []
        var seen: [FencingToken: [HistoryAttempt.Belief]] = [:]
        for belief in holds.flatMap({ Self.grants(of: $0) }) {
            defer { seen[belief.token, default: []].append(belief) }
            let other = seen[belief.token]?.last {
                !self.readersShareTokens || belief.mode.isPermit || !belief.mode.isCompatible(with: [$0.mode])
            }
            if let other = other?.event {
                violations.append(
                    Violation(rule: .fence, message: "token \(belief.token) twice", first: other, second: belief.event)
                )
            }
        }
        let byReturn = holds.compactMap(\.beliefs.first).sorted { $0.event.index < $1.event.index }
        var highest: HistoryAttempt.Belief?
        var next = 0
        for hold in holds.sorted(by: { $0.requested.index < $1.requested.index }) {
            while next < byReturn.count, byReturn[next].event.index < hold.requested.index {
                if byReturn[next].token > highest?.token ?? .zero { highest = byReturn[next] }
                next += 1
            }
            if let own = hold.beliefs.first, let highest, own.token <= highest.token {
                violations.append(
                    Violation(
                        rule: .fence,
                        message: "token \(own.token) after \(highest.token)",
                        first: highest.event,
                        second: own.event
                    )
                )
            }
        }
        return violations
    }

    /// Returns the first period for each token of an attempt.
    private static func grants(of hold: HistoryAttempt) -> [HistoryAttempt.Belief] {
        var grants: [HistoryAttempt.Belief] = []
        for belief in hold.beliefs where grants.last?.token != belief.token { grants.append(belief) }
        return grants
    }

    /// Checks that a fenced resource never accepts a lower token than before, and rejects only lower tokens.
    static func writes(_ events: [HistoryEvent]) -> [Violation] {
        var highest: [Resource: (token: FencingToken, event: HistoryEvent)] = [:]
        var violations: [Violation] = []
        for event in events {
            guard case .wrote(let token, let accepted) = event.kind, let resource = event.resource else { continue }
            let last = highest[resource]
            if accepted, let last, token < last.token {
                violations.append(
                    Violation(rule: .fence, message: "an old write accepted", first: last.event, second: event)
                )
            }
            if !accepted, token >= last?.token ?? .zero {
                violations.append(
                    Violation(rule: .fence, message: "a good write refused", first: last?.event, second: event)
                )
            }
            if accepted, token >= last?.token ?? .zero { highest[resource] = (token, event) }
        }
        return violations
    }

    /// Checks that a release with the reply `released` started before any later exclusive grant was returned.
    static func truthOfReleases(_ holds: [HistoryAttempt]) -> [Violation] {
        let exclusive = holds.compactMap { hold in hold.beliefs.first { $0.mode == .exclusive } }
            .sorted { $0.event.index < $1.event.index }
        let releases = holds.compactMap { hold -> (event: HistoryEvent, token: FencingToken)? in
            guard hold.released?.kind == .released(.released), let releasing = hold.releasing else { return nil }
            return hold.beliefs.last.map { (releasing, $0.token) }
        }
        var highest: HistoryAttempt.Belief?
        var next = 0
        return releases.sorted { $0.event.index < $1.event.index }.compactMap { releasing, token in
            while next < exclusive.count, exclusive[next].event.index < releasing.index {
                if exclusive[next].token > highest?.token ?? .zero { highest = exclusive[next] }
                next += 1
            }
            guard let later = highest, later.token > token else { return nil }
            return Violation(
                rule: .honest,
                message: "a release returned `released` after the lock had passed to another holder",
                first: later.event,
                second: releasing
            )
        }
    }

    /// Checks that each holder was notified of its loss by its deadline, or when it was resumed if it was paused then.
    func announcements(of holds: [HistoryAttempt], in events: [HistoryEvent]) -> [Violation] {
        guard let end = events.last?.time else { return [] }
        var pauses: [String: [(from: ContinuousClock.Instant, until: ContinuousClock.Instant)]] = [:]
        for event in events {
            switch event.kind {
            case .paused: pauses[event.client, default: []].append((event.time, end))
            case .resumed:
                if let last = pauses[event.client]?.indices.last { pauses[event.client]?[last].until = event.time }
            case .requested, .granted, .notGranted, .renewed, .converted, .lost, .releasing, .released, .wrote, .healed:
                break
            }
        }
        return holds.compactMap { hold in
            guard let validUntil = hold.validUntil else { return nil }
            let due = validUntil.advanced(by: self.announcementSlack)
            let excuse = pauses[hold.client]?.last { $0.from <= due && $0.until > validUntil }?.until
            let latest = (excuse ?? validUntil).advanced(by: self.announcementSlack)
            let told = [hold.releasing, hold.lost].compactMap { $0 }.min { $0.index < $1.index }
            guard told.map({ $0.time > latest }) ?? (end > latest) else { return nil }
            return Violation(
                rule: .honest,
                message: "the holder was not notified of its loss by the deadline",
                first: hold.granted,
                second: told
            )
        }
    }

    /// Checks that every request was completed, and after the last fault within the time limit.
    func liveness(of attempts: [HistoryAttempt], in events: [HistoryEvent]) -> [Violation] {
        let healed = events.last { $0.kind == .healed }
        return attempts.compactMap { attempt in
            guard let ended = attempt.granted ?? attempt.notGranted else {
                return Violation(
                    rule: .live,
                    message: "a request was never completed",
                    first: attempt.requested,
                    second: nil
                )
            }
            guard let healed, let bound = self.liveBound else { return nil }
            let start = max(healed.time, attempt.requested.time)
            guard ended.time > start.advanced(by: bound) else { return nil }
            return Violation(
                rule: .live,
                message: "a request took \(start.duration(to: ended.time)) without faults",
                first: attempt.requested,
                second: ended
            )
        }
    }
}
