// SPDX-License-Identifier: Apache-2.0

/// A tier that can tell when its server has restarted.
package protocol RestartableTier: CacheTier {
    /// The id of the server's run that has answered last; `nil` if the server does not tell.
    var serverRun: String? { get }
}
