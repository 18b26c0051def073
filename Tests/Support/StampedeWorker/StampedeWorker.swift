// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastKit

/// One process of `StampedeTests`, whose callers read each key together when a file of that name appears.
///
/// The arguments are the two URLs, `locks` or `tier` for the guard, the directory, the name of the process, and the keys.
@main
struct StampedeWorker {
    private static let callers = 67

    let directory: URL
    let name: String

    static func main() async {
        do { try await self.run() } catch { print(error) }
    }

    private static func run() async throws {
        let arguments = CommandLine.arguments
        var configuration = HoldfastConfiguration()
        configuration.caches.guardsLoadsWithLocks = arguments[3] == "locks"
        let worker = StampedeWorker(directory: URL(filePath: arguments[4]), name: arguments[5])
        try await withHoldfast(url: arguments[1], cachesURL: arguments[2], configuration: configuration) { holdfast in
            try await worker.read(keys: arguments[6...], from: holdfast.caches)
        }
    }

    private func read(keys: ArraySlice<String>, from caches: CacheService) async throws {
        let cache = try caches.sharedCache(self.directory.lastPathComponent, of: String.self, keyedBy: String.self) {
            $0.options.hardTimeout = .seconds(120)
            $0.loadLease = .seconds(3)
        }
        _ = try await cache.value(for: self.name) { "connects" }
        try self.write("", to: "ready.\(self.name)")
        for key in keys {
            try await self.wait(for: key)
            let values = try await withThrowingTaskGroup(of: String.self) { group in
                for _ in 0..<Self.callers {
                    group.addTask { try await cache.value(for: key) { try await self.load(key) } }
                }
                return try await group.reduce(into: Set<String>()) { $0.insert($1) }
            }
            try self.write(values.sorted().joined(separator: ","), to: "\(key).read.\(self.name)")
        }
    }

    private func load(_ key: String) async throws -> String {
        try self.write(self.name, to: "\(key).load.\(UUID())")
        try await self.wait(for: "\(key).end")
        return self.name
    }

    private func write(_ text: String, to file: String) throws {
        try text.write(to: self.directory.appending(path: file), atomically: true, encoding: .utf8)
    }

    private func wait(for file: String) async throws {
        while !FileManager.default.fileExists(atPath: self.directory.appending(path: file).path) {
            try await Task.sleep(for: .milliseconds(20))
        }
    }
}
