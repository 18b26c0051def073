// SPDX-License-Identifier: Apache-2.0

// Two processes count in one file. They take turns, because both take the lock `counter`.

import Foundation
import Holdfast
import HoldfastSQLiteLocks

// The first process makes the file, and starts this program again with the file as its argument.
let isFirst = CommandLine.arguments.count == 1
let file = isFirst ? NSTemporaryDirectory() + "counter-\(UUID())" : CommandLine.arguments[1]
if isFirst { try "0".write(toFile: file, atomically: true, encoding: .utf8) }
let second = isFirst ? try Process.run(URL(filePath: CommandLine.arguments[0]), arguments: [file]) : nil

try await withLockService(store: SQLiteLockStore()) { locks in
    for _ in 1...5 {
        try await locks.withLock("counter") { _ in
            let number = Int(try String(contentsOfFile: file, encoding: .utf8)) ?? 0
            try await Task.sleep(for: .milliseconds(100))
            try String(number + 1).write(toFile: file, atomically: true, encoding: .utf8)
            print("\(isFirst ? "first " : "second") process counts to \(number + 1)")
        }
    }
}

// The first process waits for the second one. Without the lock, they would overwrite each other's numbers.
if let second {
    second.waitUntilExit()
    let total = try String(contentsOfFile: file, encoding: .utf8)
    try FileManager.default.removeItem(atPath: file)
    print(total == "10" ? "ok: 2 processes counted to 10, one at a time" : "failed: \(total) of 10")
    exit(total == "10" ? 0 : 1)
}
