// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import Foundation
import Holdfast
import HoldfastTestSupport
import HoldfastTesting

/// A number in a `FencedFile` that all workers increase.
///
/// A file lock makes each call and its events one step, as a transaction does in a database.
struct FencedCounter: Sendable {
    let worker: Worker
    let attempt: Attempt

    private var file: FencedFile { FencedFile(path: "\(self.worker.order.shared.directory)/counter") }

    /// Reads the value and writes it back, so that no earlier holder can change it; `nil` if the token is too old.
    func read(fencedBy token: FencingToken) async throws -> Int? {
        try await self.transaction {
            let value = try await self.file.read().flatMap { Int(String(decoding: $0.value, as: UTF8.self)) } ?? 0
            return try await self.store(value, fencedBy: token) ? value : nil
        }
    }

    func write(_ value: Int, fencedBy token: FencingToken) async throws {
        try await self.transaction {
            if try await self.store(value, fencedBy: token) { self.worker.journal.record(.counted(value)) }
        }
    }

    private func store(_ value: Int, fencedBy token: FencingToken) async throws -> Bool {
        do {
            try await self.file.write(Data("\(value)".utf8), fencedBy: token)
            self.attempt.recordWhileHeld(.wrote(token, accepted: true))
            return true
        } catch let error as LockError where error.code == .fenced {
            // The last writer may have been killed before it recorded its write.
            if let last = try await self.file.read() {
                self.attempt.recordWhileHeld(.wrote(last.token, accepted: true))
            }
            self.attempt.recordWhileHeld(.wrote(token, accepted: false))
            return false
        }
    }

    private func transaction<Result>(_ work: () async throws -> Result) async throws -> Result {
        let lock = open("\(self.file.path).transaction", O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
        defer { close(lock) }
        while flock(lock, LOCK_EX | LOCK_NB) != 0 { try await Task.sleep(for: .milliseconds(5)) }
        return try await work()
    }
}
