// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
import Holdfast
import HoldfastCache
import HoldfastCore
import Synchronization

/// Warns once if the values of a driver are on a server that evicts keys, or behind a tier that withholds its table.
final class EvictionCheck: Sendable {
    private let log: any LogSink
    private let hasRun = Atomic(false)

    init(log: (any LogSink)?) { self.log = log ?? StandardErrorLog.shared }

    /// Asks the servers, if this is the first call.
    func run(on tier: any CacheTier, for driver: String) async {
        guard !self.hasRun.exchange(true, ordering: .relaxed), tier.traits.durability == nil else { return }
        var fields = ["driver": driver]
        guard !tier.traits.servers.contains(where: { $0.tier.traits.durability != nil }) else {
            let message =
                "sessions and idempotency keys can be lost in a crash, because the tier \(tier.name) has no durable table"
            return self.log.log(
                "\(message); create a HoldfastPersistDriver with the tier that it wraps",
                at: .warning,
                fields: fields
            )
        }
        do {
            var servers: [TierMemory] = []
            for gauge in tier.traits.servers.compactMap(\.gauge) { servers += try await gauge.memory() }
            guard servers.contains(where: \.evicts) else { return }
        } catch {
            fields["error"] = "\(error)"
        }
        self.log.log(
            "sessions and idempotency keys are on a server that may evict them, so a payment can be made twice; set its "
                + "maxmemory-policy to noeviction, or create a HoldfastPersistDriver with the tier of another server",
            at: .warning,
            fields: fields
        )
    }
}
#endif
