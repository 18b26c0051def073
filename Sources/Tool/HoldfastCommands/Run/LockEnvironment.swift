// SPDX-License-Identifier: Apache-2.0

package import Holdfast
package import HoldfastConsole
package import HoldfastCore
import HoldfastSystem

/// The environment of a command that runs under locks.
extension ChildEnvironment {
    /// The variables of this process, and those that describe the locks.
    ///
    /// The grant is not included, because the command must not be able to release the lock.
    ///
    /// - Parameters:
    ///   - leases: The locks, in the order of the command line.
    ///   - inherited: The owner, if an outer command started this one.
    /// - Returns: The variables, as `NAME=value`.
    package static func variables(for leases: [Lease], besides inherited: InheritedOwner?) -> [CText] {
        guard let first = leases.first else { return Self.inherited() }
        let holding = leases.map(\.grant.id.reference) + (inherited?.holding ?? [])
        let end = leases.map(\.validUntil).min() ?? first.validUntil
        return Self.variables([
            "HOLDFAST_RESOURCE": first.resource.name,
            "HOLDFAST_FENCING_TOKEN": first.fencingToken.description,
            "HOLDFAST_FENCING_TOKENS": leases.map { "\($0.fencingToken) \($0.resource)\n" }.joined(),
            "HOLDFAST_VALID_UNTIL": Uptime.text(of: BootTime.of(end)),
            Inheritance.ownerVariable: first.owner.id,
            Inheritance.holdingVariable: holding.prefix(Limits.maximumHolding).joined(separator: ","),
        ])
    }

    /// The variables of this process, and those that describe a lock of an outer command.
    package static func variables(for holder: Holder, of resource: Resource) -> [CText] {
        // The value comes from another process, so it can be any number.
        let (end, isTooLong) = BootTime.now.addingReportingOverflow(holder.remaining?.nanoseconds ?? 0)
        return Self.variables([
            "HOLDFAST_RESOURCE": resource.name,
            "HOLDFAST_FENCING_TOKEN": holder.fencingToken?.description ?? "",
            "HOLDFAST_VALID_UNTIL": Uptime.text(of: isTooLong ? .max : end),
        ])
    }

    private static func variables(_ own: [String: String]) -> [CText] {
        let others = Self.inherited().filter { own[$0.name] == nil }
        return others + own.map { "\($0.key)=\($0.value)" }.sorted().map { CText($0) }
    }
}
