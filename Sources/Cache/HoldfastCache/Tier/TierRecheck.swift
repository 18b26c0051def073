// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// Finds out, in the round trip that claims a key, whether the last holder has written it.
///
/// A second read at the same time would not do: it could arrive before that write, and the claim after the release.
package protocol TierRecheck: Sendable {
    /// The command that follows the claim.
    var companion: RequestCompanion { get }

    /// After a grant, the version on which the load bases its write; `nil` if it has to read the key again.
    var version: UInt64? { get }
}

/// A tier whose recheck also reserves the key, so that the first read of a load need not.
package protocol RecheckingTier: Sendable {
    /// Prepares the recheck of a key of which a load has seen a version.
    func recheck(of key: String, in namespace: String, seen: UInt64, for purpose: TierReadPurpose) -> any TierRecheck
}
