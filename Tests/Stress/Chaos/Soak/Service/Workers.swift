// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastKit
import ServiceLifecycle
import ShopAPI

/// The work that a deployment usually meets: slow loads, and a job that does not notice its cancellation.
struct Workers: Service {
    private static let tasks = 8
    private static let timeOfLoad = Duration.milliseconds(2500)

    private let summaries: SharedCache<UUID, Int>

    init(_ holdfast: HoldfastService, database: Database) throws {
        self.summaries = try holdfast.caches.sharedCache("summaries", of: Int.self, keyedBy: UUID.self) {
            $0.options.timeToLive = .seconds(Shop.timeToLive)
        }
        try holdfast.schedule("shop/upload", every: .interval(.seconds(4))) { run in
            // A task of its own ignores the cancellation, as `EventLoopFuture.get()` does. No fence protects the effect.
            let upload = Task {
                try await Task.sleep(for: .seconds(3))
                try await database.withConnection { try await Ledger.writeResult(of: run, on: $0) }
            }
            try await upload.value
        }
    }

    /// Handles several messages at a time, and cancels them at the shutdown.
    func run() async {
        await cancelWhenGracefulShutdown {
            await withDiscardingTaskGroup { group in
                for _ in 0..<Self.tasks { group.addTask { await self.handleMessages() } }
            }
        }
    }

    private func handleMessages() async {
        // The verdict tells the judge of failures.
        while (try? await Task.sleep(for: .milliseconds(10))) != nil {
            _ = try? await self.summaries.value(for: UUID()) { _ in
                try await Task.sleep(for: Self.timeOfLoad)
                return 0
            }
        }
    }
}
