// SPDX-License-Identifier: Apache-2.0

/// A store that treats records differently from locks.
///
/// A record is a lock that guards no work: it shows that some work is completed, and expires by itself. Its loss can
/// repeat the work, but cannot make two holders overlap. It may therefore last for ``Limits/maximumLease`` even if the
/// locks of the store must be shorter. Other stores keep records as ordinary locks.
package protocol RecordStore: LockStore {
    /// Reads a record.
    ///
    /// - Parameter resource: The name of the record.
    /// - Returns: The holder of the record, or `nil` if there is certainly none.
    /// - Throws: ``LockError`` if that is unknown.
    func record(at resource: Resource) async throws -> Holder?

    /// Writes a record unless it exists; the call can be repeated.
    ///
    /// - Parameter request: A request that does not wait. Its lease is the lifetime of the record.
    /// - Throws: ``LockError``. The record may then exist.
    func write(record request: LockRequest) async throws

    /// Turns a held lock into a record.
    ///
    /// - Parameter renewal: The grant, and the lifetime of the record.
    /// - Returns: Whether the grant still held the lock.
    /// - Throws: ``LockError``.
    func keep(asRecord renewal: Renewal) async throws -> RenewReply
}

extension RecordStore {
    package func record(at resource: Resource) async throws -> Holder? {
        try await self.status(of: resource).holders.first
    }

    package func keep(asRecord renewal: Renewal) async throws -> RenewReply {
        try await self.renew([renewal]).first ?? .unknown
    }
}

extension LockRequest {
    /// Whether the request is for a record of `once`, which may last for ``Limits/maximumRetention``.
    package var isRecordOfOnce: Bool {
        self.owner.label == Completion.done.rawValue && self.resource.name.hasSuffix("/done")
    }
}

extension AcquireReply {
    /// Whether the record that the request asked for exists, written by this request or by another one.
    package var isRecorded: Bool {
        switch self {
        case .granted: true
        case .busy(let blockers): blockers.first?.completion != nil
        case .waiting, .finished: false
        }
    }
}
