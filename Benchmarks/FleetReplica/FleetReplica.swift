// SPDX-License-Identifier: Apache-2.0
import Foundation
import HoldfastKit
import HoldfastPostgresCache

/// One replica of `fleet.py`: a service with a shared cache, five jobs and an election, which gets no request.
///
/// Its arguments are the URLs of the locks, of the caches and of the database. It reads commands, and answers each:
/// `job SECONDS` runs a further job each second for that time, and `follow COUNT` follows that many tables.
@main
struct FleetReplica {
    let holdfast: HoldfastService
    let database: PostgresPool

    static func main() async throws {
        let urls = Array(CommandLine.arguments.dropFirst())
        let cachesURL = urls[1] == urls[0] ? nil : urls[1]
        try await withHoldfast(url: urls[0], cachesURL: cachesURL) { holdfast in
            try await FleetReplica(holdfast: holdfast, database: PostgresPool(url: urls[2])).run()
        }
    }

    private func run() async throws {
        let reports = try self.holdfast.caches.sharedCache("reports", of: Int.self, keyedBy: Int.self).withLoader { $0 }
        _ = try await reports.value(for: 1)
        for number in 1...5 {
            try self.holdfast.schedule(Resource("jobs/\(number)"), every: .cron("0 3 1 1 *")) { _ in }
        }
        try self.holdfast.lead("leader") { _ in try await Task.sleep(for: .seconds(86_400)) }
        Self.say("ready")
        for await line in Self.commands() {
            let words = line.split(separator: " ")
            let number = Int(words[1]) ?? 0
            if words[0] == "job" {
                Self.say("\(try await self.runJob(for: .seconds(number)))")
            } else {
                try self.follow(tables: number)
                Self.say("following")
            }
        }
    }

    /// Returns how often the job has run in this replica.
    private func runJob(for duration: Duration) async throws -> Int {
        let (runs, count) = AsyncStream.makeStream(of: Void.self)
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { [locks = self.holdfast.locks] in
                try await locks.runScheduled("jobs/often", every: .interval(.seconds(1))) { _ in count.yield() }
            }
            try await Task.sleep(for: duration)
            group.cancelAll()
        }
        count.finish()
        return await runs.reduce(0) { sum, _ in sum + 1 }
    }

    private func follow(tables count: Int) throws {
        for table in (0..<count).map({ "t\($0)" }) {
            let rows = try self.holdfast.caches.cache(table, of: Int.self, keyedBy: Int.self) {
                $0.tags = { TableTags().row($0, of: table) }
            }
            // This form also compiles with earlier versions, for a comparison.
            try self.holdfast.follow(PostgresChangeFeed(self.database, watching: [table]), invalidating: [rows])
        }
    }

    private static func commands() -> AsyncStream<String> {
        AsyncStream { lines in
            Thread.detachNewThread {
                while let line = readLine() { lines.yield(line) }
                lines.finish()
            }
        }
    }

    private static func say(_ line: String) { FileHandle.standardOutput.write(Data("\(line)\n".utf8)) }
}
