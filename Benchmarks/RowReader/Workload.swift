// SPDX-License-Identifier: Apache-2.0
import Foundation

/// What one replica reads, and how.
///
/// `worth.py` passes it as JSON.
struct Workload: Decodable, Sendable {
    enum Way: String, Decodable {
        case uncached = "none"
        case byHand = "by-hand"
        case local
        case postgres
        case redis
        case redlock
        case zookeeper
    }

    typealias Read = @Sendable (Int) async throws -> Product

    var way: Way
    var databaseURL: String
    var redisPort: Int32
    /// The store of the locks beside Redis, for the ways that have one.
    var locksURL: String?
    var query: String
    var keyCount: Int
    /// Whether the keys follow Zipf's law; otherwise all are equally likely.
    var isSkewed: Bool
    var taskCount: Int
    /// The length of the warm-up, and that of the measurement.
    var seconds: Double

    /// Prints a line before and after the measurement, and then the reads, the queries and the 99th percentile in ms.
    func measure(on database: Database, read: @escaping Read) async throws {
        _ = try await self.latenciesOfAllTasks(read)
        let earlierQueries = database.queryCount
        self.say("start")
        let latencies = try await self.latenciesOfAllTasks(read)
        self.say("end")
        // The times of the servers are read while their connections are open.
        try await Task.sleep(for: .milliseconds(500))
        let slow = latencies.sorted()[latencies.count * 99 / 100] / .milliseconds(1)
        self.say("\(latencies.count) \(database.queryCount - earlierQueries) \(slow)")
    }

    private func latenciesOfAllTasks(_ read: @escaping Read) async throws -> [Duration] {
        let end = ContinuousClock.now + .seconds(self.seconds)
        return try await withThrowingTaskGroup(of: [Duration].self) { group in
            for _ in 0..<self.taskCount {
                group.addTask { try await self.latencies(of: read, until: end) }
            }
            return try await group.reduce([], +)
        }
    }

    private func latencies(of read: Read, until end: ContinuousClock.Instant) async throws -> [Duration] {
        var latencies: [Duration] = []
        var now = ContinuousClock.now
        while now < end {
            let id = self.randomKey()
            let product = try await read(id)
            precondition(product.id == id)
            latencies.append(.now - now)
            // Hits never suspend, and would keep the other tasks from running.
            if latencies.count.isMultiple(of: 16) {
                await Task.yield()
            }
            now = .now
        }
        return latencies
    }

    private func randomKey() -> Int {
        self.isSkewed ? Int(pow(Double(self.keyCount), .random(in: 0..<1))) : .random(in: 1...self.keyCount)
    }

    private func say(_ line: String) {
        FileHandle.standardOutput.write(Data((line + "\n").utf8))
    }
}
