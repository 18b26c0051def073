// SPDX-License-Identifier: Apache-2.0

import GRDB
import HoldfastCache
import HoldfastCore

/// A change feed that detects commits of other connections to a SQLite database, in any process.
///
/// `PRAGMA data_version` changes on a connection when another connection has committed. The feed reads it on the
/// connection that writes, because on any other one it would also change with the commits of this process.
struct ForeignCommits: ChangeFeed {
    let database: any DatabaseWriter
    let interval: Duration
    let clock: any LeaseClock

    func changes() async throws -> Changes { Changes(feed: self, version: try await self.version()) }

    /// Lets the service of some caches invalidate the local ones after each commit, until the database is closed or released.
    func invalidateLocalCaches(of invalidator: TableInvalidator) async throws {
        let first = try await self.version()
        invalidator.service?.tasks.add { [weak database = self.database, interval, clock] in
            var known = first
            while (try? await clock.sleep(for: interval)) != nil, let database {
                do {
                    let version = try await ForeignCommits(database: database, interval: interval, clock: clock)
                        .version()
                    if exchange(&known, with: version) != version { invalidator.invalidateLocalCaches() }
                } catch let error as DatabaseError where error.resultCode == .SQLITE_BUSY {
                    // Another process is writing. The next check detects its commit.
                } catch let error as DatabaseError where error.resultCode == .SQLITE_MISUSE {
                    return
                } catch {
                    if !Task.isCancelled { invalidator.invalidateLocalCaches() }
                }
            }
        }
    }

    private func version() async throws -> [String: Int] {
        try await self.database.writeWithoutTransaction { try $0.versions("data_version", includingTemporary: false) }
    }

    struct Changes: AsyncSequence, AsyncIteratorProtocol {
        fileprivate let feed: ForeignCommits
        fileprivate var version: [String: Int]

        func makeAsyncIterator() -> Changes { self }

        mutating func next() async throws -> TableChanges? {
            while true {
                try await self.feed.clock.sleep(for: self.feed.interval)
                do {
                    let version = try await self.feed.version()
                    guard version != self.version else { continue }
                    self.version = version
                    return .unknown
                } catch let error as DatabaseError where error.resultCode == .SQLITE_BUSY {
                    // Another process is writing. The next check detects its commit.
                    continue
                }
            }
        }
    }
}
