// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache
import HoldfastPostgresClient
import HoldfastSystem
package import HoldfastTerminal

extension PostgresFailure: StoreFailureCause {}

extension CommandFailure {
    /// Creates a failure from an error of a cache.
    package init(_ error: CacheError) {
        // The message can contain advice for programmers, which is removed.
        let message = TerminalText.escaped(error.message.replacing(" (\(CacheAdvice.permissions))", with: ""))
        switch error.code {
        case .invalidArgument, .unknownCache: self.init(ExitStatus.configuration, message: message)
        case .tierUnavailable, .tierRefused:
            self.init(Self.status(ofStoreBecause: error.underlying), message: "\(message) (see `holdfast doctor`)")
        case .conflict: self.init(ExitStatus.failure, message: "\(message); try again")
        default: self.init(ExitStatus.software, message: message)
        }
    }
}
