// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Holdfast
import ServiceLifecycle

/// Runs a lock service that its store refuses, without ending the server.
struct RefusedLocks: Service {
    let locks: LockService

    func run() async throws {
        // Each later call of the service throws the refusal.
        try? await self.locks.run()
        try await gracefulShutdown()
    }
}
#endif
