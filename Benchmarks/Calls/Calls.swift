// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastKit
import Synchronization

/// One call of the guides, as a user's program makes it.
struct Case: Sendable {
    /// Makes the call, with a number that no earlier one had.
    typealias Call = @Sendable (Int) async throws -> Void

    let name: String
    /// What to compare it with: another case, or so many bare commands of the store.
    let floor: Floor
    /// How many locks or keys one call handles.
    var items = 1
    var taskCounts = [1, 32]
    let call: Call

    enum Floor: Sendable, Encodable {
        case `case`(name: String)
        case commands(count: Int)
        case none
    }
}

/// The library's part of `Benchmarks/all.py`: `Calls URL [URL OF THE CACHES]`.
///
/// It prints its cases as one line of JSON. It then reads lines `TASKS SECONDS NAME`, and answers each with the number of items
/// and the seconds that they took, or with `refused`.
@main enum Calls {
    private struct Listed: Encodable {
        let name: String
        let floor: Case.Floor
        let taskCounts: [Int]
    }

    private static let nextNumber = Atomic(0)

    static func main() async {
        do {
            try await Self.answer(urls: CommandLine.arguments.dropFirst())
        } catch {
            FileHandle.standardError.write(Data("Calls: \(error)\n".utf8))
            exit(1)
        }
    }

    private static func answer(urls: ArraySlice<String>) async throws {
        let journal = FileManager.default.temporaryDirectory.appending(path: "holdfast-calls-\(UUID())").path
        defer { try? FileManager.default.removeItem(atPath: journal) }
        try await withHoldfast(url: urls.first ?? "memory:", cachesURL: urls.last) { holdfast in
            let prefix = "bench\(UInt32.random(in: 0 ... .max))"
            let cases =
                try LockCases(locks: holdfast.locks, prefix: prefix).all()
                + CacheCases(caches: holdfast.caches, prefix: prefix, journal: journal).all()
            let listed = cases.map { Listed(name: $0.name, floor: $0.floor, taskCounts: $0.taskCounts) }
            Self.say(String(decoding: try JSONEncoder().encode(listed), as: UTF8.self))
            while let words = readLine()?.split(separator: " ", maxSplits: 2), words.count == 3,
                let tasks = Int(words[0]), let seconds = Double(words[1]),
                let one = cases.first(where: { $0.name == words[2] })
            {
                do {
                    Self.say(try await Self.measure(one, tasks: tasks, for: .seconds(seconds)))
                } catch let error as LockError where error.code == .unsupported {
                    Self.say("refused")
                }
            }
        }
    }

    private static func say(_ line: String) {
        print(line)
        fflush(nil)
    }

    private static func measure(_ one: Case, tasks: Int, for duration: Duration) async throws -> String {
        let start = ContinuousClock.now
        let first = Self.nextNumber.load(ordering: .relaxed)
        try await withThrowingDiscardingTaskGroup { group in
            for _ in 0..<tasks {
                group.addTask {
                    repeat {
                        try await one.call(Self.nextNumber.add(1, ordering: .relaxed).oldValue)
                    } while .now < start + duration
                }
            }
        }
        let items = (Self.nextNumber.load(ordering: .relaxed) - first) * one.items
        return "\(items) \((.now - start) / .seconds(1))"
    }
}
