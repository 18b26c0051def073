// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastNATS
import Synchronization

/// The bus on NATS for commands, most of which send one message and do not run a bus.
final class NATSAnnouncements: CacheBus {
    private let bus: NATSCacheBus
    private let isRunning = Atomic(false)

    init(_ configuration: NATSConfiguration) throws { self.bus = try NATSCacheBus(configuration) }

    func run() async throws {
        self.isRunning.store(true, ordering: .relaxed)
        try await self.bus.run()
    }

    /// Sends a message, on a connection of its own unless the bus runs.
    func publish(_ message: [UInt8]) async throws {
        if self.isRunning.load(ordering: .relaxed) { return try await self.bus.publish(message) }
        let bus = try NATSCacheBus(self.bus.configuration)
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await bus.run() }
            group.addTask { try await bus.publish(message) }
            defer { group.cancelAll() }
            try await group.next()
        }
    }

    func subscribe(_ onEvent: @escaping @Sendable (CacheBusEvent) -> Void) -> SignalSubscription {
        self.bus.subscribe(onEvent)
    }
}
