// SPDX-License-Identifier: Apache-2.0

/// What the service of `make soak` tells its clients and its operators.
public enum Shop {
    /// The tables of the catalogue; each has a shared cache.
    public enum Table: String, Codable, CaseIterable, Sendable {
        case product, brand, category, stock, offer, supplier, image, review, report, price

        /// Whether the change feed watches it; otherwise the service makes each change, and removes the entry.
        public var isWatched: Bool { self != .price }
    }

    /// The state of a row, as a cache keeps it.
    public struct Row: Codable, Sendable {
        /// The table of the row.
        public let table: Table
        /// The primary key.
        public let id: Int
        /// The number of the last change.
        public var version = 0
        /// The content; the database always has ``linesOfRow`` of them.
        public var lines: [String] = []
        /// A field that only every second release knows.
        public var summary: String?

        /// Creates a row without content.
        public init(_ id: Int, of table: Table) {
            self.table = table
            self.id = id
        }
    }

    /// The answer to each read.
    public struct Page: Codable, Sendable {
        /// The user who is logged in.
        public let user: Int?
        /// The rows, in the order of the request.
        public let rows: [Row]

        /// Creates a page.
        public init(user: Int? = nil, rows: [Row]) {
            self.user = user
            self.rows = rows
        }
    }

    /// The outcome of a job that starts many tasks.
    public struct Batch: Codable, Sendable {
        /// The number of its tasks.
        public static let tasks = 1000
        /// The number of tasks that work at a time.
        public static let permits = 8
        /// The seconds after which it cancels its tasks; without locks, they would take about 4 s.
        public static let timeLimit = 45.0

        /// The number of tasks that have done their work.
        public var finished = 0
        /// The number of tasks that have failed, for each code of an error.
        public var errors: [String: Int] = [:]

        /// Creates the outcome of no tasks.
        public init() {}
    }

    /// The job that can leave its transaction open.
    public static let exportJob = "shop/export"
    /// The seconds between the runs of that job, and of the job of each replica.
    public static let intervalOfBackOffice = 3.0
    /// The seconds that the database takes to count the sales.
    public static let timeOfSalesQuery = 0.5

    /// The tables whose rows a product's page shows.
    public static let tablesOfPage: [Table] = [.product, .brand, .review]
    /// The number of lines that each row has.
    public static let linesOfRow = 5

    /// The seconds for which a cached value is fresh.
    public static let timeToLive = 40.0
    /// The seconds after its TTL in which a value can be served.
    public static let staleTime = 20.0
    /// The seconds after which a load is cancelled.
    public static let loadTimeout = 4.0
    /// The seconds for which a payment waits for the lock of its account.
    public static let accountTimeout = 2.0
    /// The seconds that the provider of payments takes to answer.
    public static let timeOfProvider = 0.1
    /// The seconds of each lease.
    public static let lease = 10.0
    /// The seconds for which sessions, idempotency keys and the ids of messages are kept.
    public static let retention = 45.0

    /// Returns the name of a job that only one replica schedules.
    public static func job(ofReplica number: Int) -> String { "shop/statistics/\(number)" }

    /// Returns the seconds between the runs of each job; every second release changes the schedules.
    public static func jobs(inRelease release: Int) -> [String: Int] {
        let intervals = [11, 17, 23]
        let names = ["shop/invoices", "shop/reminders", "shop/stocktake"]
        return Dictionary(uniqueKeysWithValues: names.indices.map { (names[$0], intervals[($0 + release / 2) % 3]) })
    }
}
