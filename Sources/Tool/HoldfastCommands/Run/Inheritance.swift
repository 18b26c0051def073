// SPDX-License-Identifier: Apache-2.0

package import Holdfast
package import HoldfastConsole
import HoldfastCore

/// Passes the owner of a lock to the `holdfast` commands that a command under the lock starts.
///
/// `HOLDFAST_OWNER` is the short id of the owner. `HOLDFAST_HOLDING` lists the references of its grants, the innermost
/// first, separated by commas. Neither is a secret, and neither gives any right: a process with wrong values only
/// misleads deadlock detection about itself.
package enum Inheritance {
    /// The variable with the id of the owner.
    package static let ownerVariable = "HOLDFAST_OWNER"
    /// The variable with the references of its grants.
    package static let holdingVariable = "HOLDFAST_HOLDING"

    /// The owner that started this process, if there is one.
    ///
    /// - Parameters:
    ///   - environment: The environment; variables that are not valid are ignored.
    ///   - label: The label of this process.
    ///   - program: The name of this program, if it is not the usual one.
    /// - Returns: The owner with the description of this process, because this process is the one that waits.
    package static func read(_ environment: Environment = .process, label: String?, program: String? = nil)
        -> InheritedOwner?
    {
        guard let holding = environment[Self.holdingVariable],
            let (instance, serial) = environment[Self.ownerVariable].flatMap(OwnerID.parse(id:))
        else {
            return nil
        }
        let references = holding.split(separator: ",").map(String.init)
        guard !references.isEmpty, references.count <= Limits.maximumHolding, references.allSatisfy(Self.isReference)
        else {
            return nil
        }
        let process = ProcessIdentity.current(instance: instance, program: program)
        return InheritedOwner(owner: OwnerID(process: process, serial: serial, label: label), holding: references)
    }

    private static func isReference(_ text: String) -> Bool {
        text.utf8.count == 8 && text.allSatisfy { $0.isHexDigit }
    }
}

extension InheritedOwner {
    /// Returns the holder of a lock if it is an outer `holdfast run` of this owner.
    func outerHolder(of resource: Resource, on service: LockService) async throws -> Holder? {
        try await service.holders(of: resource).first { holder in
            holder.owner == self.owner && holder.reference.map(self.holding.contains) ?? false
        }
    }
}
