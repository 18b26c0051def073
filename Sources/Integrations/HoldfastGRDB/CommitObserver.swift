// SPDX-License-Identifier: Apache-2.0

import GRDB
import Synchronization

/// Collects the changes of a transaction, and reports them when the transaction is committed.
///
/// GRDB calls the observer on the queue of the writing connection. A statement that fails can leave changes that did
/// not happen. They are reported with the next commit, which costs an unnecessary load.
final class CommitObserver: TransactionObserver, Sendable {
    /// A weak reference, because the writer retains its observers.
    private struct WeakWriter: Sendable { weak var value: (any DatabaseWriter)? }

    private let currentSchema: Mutex<ObservedSchema>
    private let statements: WritingStatements
    private let writer: WeakWriter
    private let onCommit: @Sendable (TableChanges) -> Void
    /// The changes of the current transaction.
    private let changes = Mutex(TableChanges())
    /// The changes of statements outside of a transaction whose commit GRDB has not confirmed.
    private let unconfirmed = Mutex<[TableChanges]>([])

    /// Creates an observer.
    ///
    /// - Parameters:
    ///   - db: The writing connection.
    ///   - writer: The owner of the connection.
    ///   - schema: The tables of the database.
    ///   - onCommit: Called with the changes after each commit and before the next write.
    init(
        of db: Database,
        writer: any DatabaseWriter,
        schema: ObservedSchema,
        onCommit: @escaping @Sendable (TableChanges) -> Void
    ) {
        self.currentSchema = Mutex(schema)
        self.statements = WritingStatements(of: db)
        self.writer = WeakWriter(value: writer)
        self.onCommit = onCommit
    }

    /// The schema after the last commit.
    var schema: ObservedSchema { self.currentSchema.withLock { $0 } }

    /// Returns the changes of the current transaction so far.
    func collected(in db: Database) throws -> TableChanges {
        try self.schema.successor(in: db) == nil ? self.changes.withLock { $0 } : .unknown
    }

    /// Returns whether to observe a kind of change, before a statement that can make it is executed.
    ///
    /// If SQLite does not report each row of the change, the method records a change of the whole table.
    func observes(eventsOfKind kind: DatabaseEventKind) -> Bool {
        let (table, schema) = (kind.tableName, self.schema)
        guard schema.observes(table) else { return false }
        let hidesRows =
            switch kind {
            case .delete: false
            case .insert: schema.mayReplaceRows(of: table, by: self.statements)
            case .update(_, let columns):
                schema.changesRowIDs(of: table, columns: columns)
                    || schema.mayReplaceRows(of: table, by: self.statements)
            }
        if hidesRows || !schema.reportsRows(of: table) { self.changes.withLock { $0.insert(table: table) } }
        return true
    }

    func databaseDidChange(with event: DatabaseEvent) {
        let table = event.tableName
        let row = self.currentSchema.withLock { $0.tellsRowsApart(of: table) } ? String(event.rowID) : nil
        self.changes.withLock { changes in
            if let row { changes.insert(row: row, of: table) } else { changes.insert(table: table) }
        }
    }

    /// Called after `Database.notifyChanges(in:)`, without the tables that were named there.
    func databaseDidChange() { self.changes.withLock { $0.mayBeIncomplete = true } }

    /// Reports the changes of a statement outside of a transaction.
    ///
    /// GRDB does not call ``databaseDidCommit(_:)`` if such a statement fails with `OR FAIL`, or if its `RETURNING` rows
    /// are not read to the end. A load can still read the old rows now, so the changes are reported again afterwards.
    func databaseWillCommit() {
        let changes = self.changes.withLock { $0 }
        guard !changes.isEmpty, self.statements.isExecuting else { return }
        self.onCommit(self.takeChanges())
        let isFirst = self.unconfirmed.withLock { unconfirmed in
            unconfirmed.append(changes)
            return unconfirmed.count == 1
        }
        if isFirst { self.writer.value?.asyncWriteWithoutTransaction { _ in self.confirm() } }
    }

    func databaseDidCommit(_ db: Database) {
        var changes = self.takeChanges()
        do {
            if let schema = try self.schema.successor(in: db) {
                self.currentSchema.withLock { $0 = schema }
                changes = .unknown
            }
        } catch {
            changes = .unknown
        }
        self.confirm()
        if !changes.isEmpty { self.onCommit(changes) }
    }

    private func confirm() {
        for changes in self.unconfirmed.withLock({ exchange(&$0, with: []) }) { self.onCommit(changes) }
    }

    func databaseDidRollback(_ db: Database) { _ = self.takeChanges() }

    private func takeChanges() -> TableChanges {
        self.changes.withLock { changes in
            defer { changes = TableChanges() }
            return changes
        }
    }
}
