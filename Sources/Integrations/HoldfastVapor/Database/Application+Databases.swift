// SPDX-License-Identifier: Apache-2.0

#if Vapor
public import Fluent
public import Vapor

/// Connections that requests do not need: by default, Fluent has only one for each event loop.
extension Application {
    /// The default database with a second pool, for the loaders of caches.
    ///
    /// So a request can read a cache inside its transaction. The pool is as large as that of `db`, so a slow load
    /// delays other loads unless you raise `maxConnectionsPerEventLoop`.
    public var loaderDB: any Database { self.loaderDB(nil) }

    /// Returns a database with a second pool, for the loaders of caches.
    ///
    /// - Parameter id: The database, or `nil` for the default one.
    /// - Returns: The database.
    public func loaderDB(_ id: DatabaseID?) -> any Database {
        let copy = DatabaseID(string: "\(id?.string ?? "default")-loaders")
        if self.databases.configuration(for: copy) == nil {
            self.guardDatabases()
            guard let configuration = self.databases.configuration(for: id) else { return self.db(id) }
            self.databases.use(configuration, as: copy, isDefault: false)
        }
        return self.db(copy)
    }

    /// Runs the work of a job or a leader with a connection of its own, which is closed afterwards.
    ///
    /// However long the work takes, no request, loader or other job waits for it. Its queries throw when the connection closes.
    /// If the task is cancelled, the next query throws; only a fenced transaction also ends a query in progress.
    ///
    /// - Parameters:
    ///   - id: The database, or `nil` for the default one.
    ///   - work: The work. It must not keep the database.
    /// - Returns: The result of the work.
    /// - Throws: The error of the work; `LockError` with code `invalidArgument` if there is no such database.
    public func withDedicatedDB<Result>(_ id: DatabaseID? = nil, _ work: (any Database) async throws -> Result)
        async throws -> Result
    {
        let eventLoop = self.eventLoopGroup.next()
        let databases = Databases(threadPool: self.threadPool, on: eventLoop)
        guard let configuration = self.databases.configuration(for: id) else {
            throw LockError(.invalidArgument, "the application has no database \(id?.string ?? "")")
        }
        databases.use(configuration, as: id ?? DatabaseID(string: "default"))
        guard let database = databases.database(logger: self.logger, on: eventLoop) else { throw CancellationError() }
        let cancellation = QueryCancellation(closesConnection: false)
        do {
            let result = try await withTaskCancellationHandler {
                try await work(database.guarded(by: cancellation))
            } onCancel: {
                cancellation.cancel()
            }
            await databases.shutdownAsync()
            return result
        } catch {
            await databases.shutdownAsync()
            throw error
        }
    }
}
#endif
