// SPDX-License-Identifier: Apache-2.0

package import NIOCore

/// The keys of one script call, all in one slot.
///
/// Every command contains them. A type of more than three words needs an allocation.
package protocol ScriptKeys: Sendable {
    /// The slot of the keys, which is computed at each access.
    var slot: RedisSlot { get }

    /// Returns the number of keys in a call.
    func count(_ encoding: KeyEncoding) -> Int

    /// Writes the keys in the form of ``CommandEncoder/keyEncoding``.
    func encode(_ encoder: inout CommandEncoder)

    /// Finds the node that can run a script on the keys while their slot migrates.
    ///
    /// - Parameters:
    ///   - source: The node that the slot leaves.
    ///   - deadline: The time limit.
    ///   - node: Returns a connection to another node.
    /// - Returns: The node.
    func locate(
        migratingFrom source: CommandConnection,
        by deadline: NIODeadline,
        node: (ClusterRedirect) -> CommandConnection?
    ) async -> KeyLocation
}

/// The form of the keys in a script call to a node of a cluster, which determines its behavior while the slot migrates.
///
/// On the node that the slot leaves, keys cannot be created, and a script that uses a missing key fails. On the node
/// that imports the slot, a command after `ASKING` can create keys. If it contains several keys, all of them must exist
/// (`getNodeByQuery` in Redis 7).
package enum KeyEncoding: Sendable, Hashable {
    /// Includes a key that never exists. While the slot migrates, the node therefore replies with `TRYAGAIN` or `ASK`
    /// before the script starts.
    case stable
    /// For the node that the slot leaves: includes only keys that exist.
    ///
    /// If a key is missing nevertheless, the script fails before it changes anything important.
    case migrating
    /// For the node that imports the slot: includes only one key, so that the script can create all others.
    case importing
}

/// The node that can run a script while a slot migrates.
package enum KeyLocation: Sendable {
    /// The node that the slot leaves.
    case source
    /// The node that imports the slot.
    case target(ClusterRedirect)
    /// Neither node, because the keys are on both, or one does not reply.
    case unknown
}
