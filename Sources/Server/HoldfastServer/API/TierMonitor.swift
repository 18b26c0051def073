// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastCache
package import HoldfastViews
package import Metrics

/// Keeps the gauges of a tier's memory, and frees that of invalidated caches.
///
/// Only ``run(log:)`` calls the tier, so a silent one delays neither scrapes nor alerts.
package struct TierMonitor: Sendable {
    /// The time between two reads.
    private static let interval: Duration = .seconds(5)

    private let caches: TierOperator
    private let factory: any MetricsFactory

    /// Creates a monitor.
    package init(of caches: TierOperator, factory: any MetricsFactory) {
        self.caches = caches
        self.factory = factory
    }

    /// Reads the memory of the tier until the task is cancelled.
    ///
    /// - Parameter log: Gets a line when reads begin to fail, and when they work again.
    package func run(log: @Sendable (String) -> Void) async {
        await withDiscardingTaskGroup { group in
            group.addTask {
                var pause = Duration.zero
                while (try? await Task.sleep(for: pause, clock: .continuous)) != nil {
                    pause = await self.caches.continuePurges() ? .milliseconds(100) : .seconds(1)
                }
            }
            await self.measure(log: log)
        }
    }

    private func measure(log: @Sendable (String) -> Void) async {
        var isFailing = false
        repeat {
            var memory: TierMemory?
            do {
                memory = TierMemory(sumOf: try await self.caches.memoryOfServers())
                if isFailing { log("the store of the caches tells its memory again") }
                isFailing = false
            } catch {
                guard !Task.isCancelled else { return }
                let reason = (error as? CacheError)?.message ?? "\(error)"
                if !isFailing { log("the store of the caches does not tell its memory: \(reason)") }
                isFailing = true
            }
            self.record(memory?.used, as: CacheNames.tierBytes)
            // The alert leaves out a tier that is meant to be full.
            self.record(memory?.evicts == false ? memory?.maximum : nil, as: CacheNames.tierCapacityBytes)
            self.record(
                memory?.evicts == true ? memory?.maximum : nil,
                as: CacheNames.tierCapacityBytes,
                with: [("evicts", "true")]
            )
        } while (try? await Task.sleep(for: Self.interval, clock: .continuous)) != nil
    }

    /// Records a figure, or removes one that is not known, so that nobody takes the last one for the present one.
    private func record(_ bytes: Int64?, as name: String, with dimensions: [(String, String)] = []) {
        let gauge = Gauge(
            label: name,
            dimensions: [(CacheNames.tier, self.caches.tier.name)] + dimensions,
            factory: self.factory
        )
        if let bytes { gauge.record(Double(bytes)) } else { gauge.destroy() }
    }
}
#endif
