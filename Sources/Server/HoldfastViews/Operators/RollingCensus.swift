// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastSystem

/// Counts the entries of a tier again and again, a little with each call, and keeps the last complete count.
struct RollingCensus: Sendable {
    private struct Pass: Sendable {
        var census: TierCensus
        let start: Int64
        /// The time that the pages have taken.
        var spent: Int64 = 0
    }

    /// The time after which a call begins no further page.
    private static let step: Duration = .milliseconds(500)
    /// The shortest pause after a count or an error.
    private static let pause: Duration = .seconds(5)

    private var current: Pass?
    private var complete: Pass?
    private var notBefore: Int64 = 0
    /// Why the last page could not be counted.
    private(set) var problem: String?

    var counts: [[UInt8]: KeyCounts] { (self.complete ?? self.current)?.census.counts ?? [:] }

    var hasOnlyNames: Bool { (self.complete ?? self.current)?.census.hasOnlyNames ?? false }

    func coverage(at now: Int64) -> Coverage? {
        (self.complete ?? self.current).map {
            Coverage($0.census.isComplete ? .complete : .partial, age: .nanoseconds(now - $0.start))
        }
    }

    /// Counts some pages, unless the tier is owed a pause: after a count, ten times as long as that has taken.
    mutating func advance(in tier: any CacheTier, clock: CacheClock) async {
        let start = clock.now
        var pass = self.current ?? Pass(census: TierCensus(of: nil, in: tier), start: start)
        guard start >= self.notBefore, !pass.census.isComplete else { return }
        do {
            repeat {
                try await pass.census.countPage()
            } while !pass.census.isComplete && clock.now < start.after(Self.step)
            self.problem = nil
        } catch {
            guard !Task.isCancelled else { return }
            self.problem = "entries cannot be counted: \((error as? CacheError)?.message ?? "\(error)")"
        }
        let now = clock.now
        pass.spent += now - start
        if pass.census.isComplete {
            (self.current, self.complete) = (nil, pass)
            self.notBefore = now.after(max(Self.pause, .nanoseconds(pass.spent) * 10))
        } else {
            self.current = pass
            self.notBefore = now.after(self.problem == nil ? .nanoseconds(now - start) * 3 : Self.pause)
        }
    }
}
