// SPDX-License-Identifier: Apache-2.0

#if ServiceLifecycle
import ServiceLifecycle
#endif

/// Runs a service, and with the trait `ServiceLifecycle` tells it when its service group shuts down.
package func runService(_ work: () async throws -> Void, onGracefulShutdown stop: @escaping @Sendable () -> Void)
    async throws
{
    #if ServiceLifecycle
    try await withGracefulShutdownHandler(operation: { try await work() }, onGracefulShutdown: stop)
    #else
    try await work()
    #endif
}
