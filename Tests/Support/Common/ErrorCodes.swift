// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// Says with which code work ends, or `nil` when it ends in another way.
package func lockErrorCode(_ work: () async throws -> Void) async -> LockError.Code? {
    do {
        try await work()
        return nil
    } catch {
        return (error as? LockError)?.code
    }
}
