// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore

/// A group of processes and tasks whose members can list each other.
///
/// ```swift
/// let workers = try GroupMembership("indexers", on: locks)
/// try await workers.withMembership(data: "10.0.0.7:8080") { _ in
///     for try await members in workers.changes { rebalance(members) }
/// }
/// ```
///
/// Each member holds a shared lock on the group's name. A member that died leaves the group when its own lease expires,
/// whatever the other members do. Each join creates a separate member, so one process can have several.
///
/// A member in the list is within its lease, but not necessarily alive, and two readers can see different lists at the
/// same time. Use a lock or a ``LeaderElection`` for decisions that all members must agree on. An exclusive lock on the
/// same name waits until the group is empty, and blocks new members.
public final class GroupMembership: Sendable {
    /// The largest size of a member's data in bytes.
    ///
    /// The data is stored in the owner's label.
    public static let maximumDataLength = OwnerID.maximumLabelLength

    /// A member of a group.
    public struct Member: Sendable, Hashable, Identifiable {
        /// The owner of the member's lease; see ``Lease/owner``.
        public let id: OwnerID
        /// The data that the member published when it joined.
        public let data: String

        /// The process of the member.
        public var process: ProcessIdentity { self.id.process }
    }

    /// The name of the group.
    public let resource: Resource
    private let locks: LockService
    private let interval: Duration

    /// Creates a description of a group.
    ///
    /// Nothing is sent.
    ///
    /// - Parameters:
    ///   - resource: The name of the group.
    ///   - locks: The service that keeps the group.
    ///   - interval: The time between two reads of ``changes``, 10 ms to 24 h; 1 s by default.
    /// - Throws: ``LockError`` with code ``LockError/Code/invalidArgument`` when the interval is out of range.
    public init(
        _ resource: Resource,
        on locks: LockService,
        lookingEvery interval: Duration = Changes<[Member]>.defaultInterval
    ) throws(LockError) {
        try Changes<[Member]>.check(interval)
        self.resource = resource
        self.locks = locks
        self.interval = interval
    }

    /// Joins the group, runs work as a member, and leaves the group, even if the task is cancelled.
    ///
    /// If the lease cannot be renewed, the work is cancelled before the other members see this one leave. Joining and
    /// leaving take as many round trips as a lock.
    ///
    /// - Parameters:
    ///   - data: Data for the other members, such as an address: at most ``maximumDataLength`` bytes of UTF-8 without
    ///     control characters. Everyone who can read the store can see it.
    ///   - lease: How long a member stays in the group after it died; `nil` for the configured lease.
    ///   - work: The work to run as a member.
    /// - Returns: The result of the work.
    /// - Throws: The errors of ``join(data:lease:)``; the error of the work; ``LockError`` with code
    ///   ``LockError/Code/lost``.
    public func withMembership<Result: Sendable>(
        data: String = "",
        lease: Duration? = nil,
        _ work: @escaping @Sendable (Lease) async throws -> Result
    ) async throws -> Result {
        let member = try await self.join(data: data, lease: lease)
        return try await self.locks.holding([member]) { try await work(member) }
    }

    /// Joins the group.
    ///
    /// Takes one round trip. Prefer ``withMembership(data:lease:_:)``.
    ///
    /// - Parameters:
    ///   - data: Data for the other members, such as an address: at most ``maximumDataLength`` bytes of UTF-8 without
    ///     control characters. Everyone who can read the store can see it. To change it, join again and then release
    ///     the first membership.
    ///   - lease: How long a member stays in the group after it died; `nil` for the configured lease.
    /// - Returns: The membership. Its `release()` leaves the group.
    /// - Throws: ``LockError`` with code ``LockError/Code/invalidArgument`` when the data is too long or has control
    ///   characters, or with another code when the store fails; or `CancellationError`. In all these cases this process
    ///   has not joined.
    public func join(data: String = "", lease: Duration? = nil) async throws -> Lease {
        try Self.check(data)
        return try await self.locks.acquireForNewOwner(
            AcquireCall(resource: self.resource, mode: .shared, options: LockOptions(lease: lease, label: data))
        )
    }

    /// Returns the members of the group.
    ///
    /// Takes one round trip. The list can be outdated by the time it is returned. Holders whose descriptions cannot be
    /// read, for example those of other libraries, are left out.
    ///
    /// - Returns: The members in the order in which they joined.
    /// - Throws: ``LockError`` when the store fails.
    public func members() async throws -> [Member] { try await Self.members(of: self.resource, in: self.locks) }

    /// A sequence of member lists: the current one, and a new one after each change.
    ///
    /// Reads the store every second or at the interval of the group. Each read takes one round trip. See ``Changes``.
    public var changes: Changes<[Member]> {
        Changes(of: self.resource, every: self.interval, in: self.locks.engine) {
            [resource = self.resource, locks = self.locks] in
            try await Self.members(of: resource, in: locks)
        }
    }

    private static func members(of resource: Resource, in locks: LockService) async throws -> [Member] {
        try await locks.holders(of: resource).compactMap { holder in
            guard let owner = holder.owner, holder.mode == .shared, !holder.isAccepting else { return nil }
            return Member(id: owner, data: owner.label ?? "")
        }
    }

    private static func check(_ data: String) throws(LockError) {
        guard data.utf8.count <= Self.maximumDataLength else {
            throw LockError(
                .invalidArgument,
                "member data has \(data.utf8.count) bytes; the limit is \(Self.maximumDataLength): "
                    + "store larger data elsewhere and publish its address"
            )
        }
        // Labels drop control characters, which could harm a terminal. Data must arrive unchanged, so it is refused
        // instead.
        guard OwnerID.carries(data) else {
            throw LockError(.invalidArgument, "member data contains a control character; encode it with base64")
        }
    }
}
