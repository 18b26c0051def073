// SPDX-License-Identifier: Apache-2.0

/// What a user's transaction writes to record that its work is completed.
package enum CommitRecord: Sendable {
    /// The record of the schedule whose lock is checked.
    case job(StoredJob, retention: Duration)
    /// A completion record.
    case completion(LockRequest)
    /// The response to a request.
    case value(CommittedValue)
}

/// A row for the table of values, which is written unless its key has got a value since it was read.
package struct CommittedValue: Sendable {
    /// The versions of the row that was read, or 0, and of the value.
    package struct Versions: Sendable {
        package let reserved: UInt64
        package let committed: UInt64

        package init(reserved: UInt64, committed: UInt64) {
            self.reserved = reserved
            self.committed = committed
        }
    }

    package let payload: [UInt8]
    package let key: String
    package let namespace: String
    package let retention: Duration
    package let versions: Versions
    /// Where the table is; see ``TransactionalStore/database``.
    package var database: String?

    package init(_ payload: [UInt8], for key: String, in namespace: String, retention: Duration, versions: Versions) {
        self.payload = payload
        self.key = key
        self.namespace = namespace
        self.retention = retention
        self.versions = versions
    }
}

/// A store in a database whose users can check a lock in transactions of their own.
package protocol TransactionalStore: LockStore {
    /// The servers, the database and the schema.
    var database: String { get }

    /// Returns one statement without parameters that keeps grants until its transaction ends, and writes a record.
    ///
    /// The record is that of the first grant. The statement fails outside a transaction, if a grant has ended, and if the
    /// record was written before.
    func fenceStatement(for grants: [Grant], recording record: CommitRecord?) throws(LockError) -> String

    /// Describes the open transactions that have locked a row of a name; `nil` if there are none.
    func blockingTransaction(of resource: Resource) async throws -> String?

    /// Returns what an error of a user's driver for that statement means, if it shows a misuse.
    func misuse(shownBy error: any Error) -> LockError?
}

extension LockError {
    /// The error of a second completion; PostgreSQL's functions raise the same message.
    package static var completedBefore: LockError {
        LockError(.fenced, "this or an earlier transaction has completed this work")
    }

    /// The error of a job that has completed its run in a transaction which was rolled back.
    package static var uncommittedRun: LockError {
        LockError(.fenced, "the job has returned, but its transaction has not committed")
    }
}
