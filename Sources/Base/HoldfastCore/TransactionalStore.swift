// SPDX-License-Identifier: Apache-2.0

/// What a user's transaction writes to record that its work is completed.
package enum CommitRecord: Sendable {
    /// The record of the schedule whose lock is checked.
    case job(StoredJob, retention: Duration)
    /// A completion record.
    case completion(LockRequest)
}

/// A store in a database whose users can check a lock in transactions of their own.
package protocol TransactionalStore: LockStore {
    /// Returns one statement without parameters that keeps a grant until its transaction ends, and writes a record.
    ///
    /// The statement fails outside a transaction, if the grant has ended, and if the record was written before.
    func fenceStatement(for grant: Grant, recording record: CommitRecord?) -> String

    /// Returns what an error of a user's driver for that statement means, if it shows a misuse.
    func misuse(shownBy error: any Error) -> LockError?
}
