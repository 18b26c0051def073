// SPDX-License-Identifier: Apache-2.0

// A process holds a lock, is suspended, and writes after another process has got the lock. It writes to a plain file,
// which cannot tell, and to a fenced file, which refuses.

import Foundation
import Holdfast
import HoldfastSQLiteLocks

// This process starts a second one, the late writer, with the directory of the files as its argument.
let isLate = CommandLine.arguments.count > 1
let directory = isLate ? CommandLine.arguments[1] : NSTemporaryDirectory() + "reports-\(UUID())"
let plain = URL(filePath: directory + "/plain")
let fenced = FencedFile(path: directory + "/fenced")

/// Writes a report to both files.
func write(_ report: String, under lease: Lease) async throws {
    try Data(report.utf8).write(to: plain)
    try await fenced.write(Data(report.utf8), fencedBy: lease.fencingToken)
}

if isLate {
    try await withLockService(store: SQLiteLockStore()) { locks in
        do {
            try await locks.withLock("report", lease: .seconds(1)) { lease in
                print("late writer: got the lock with token \(lease.fencingToken), and is suspended")
                raise(SIGSTOP)  // stands for a machine that sleeps, or a virtual machine that is moved
                print("late writer: wakes up, and writes the old report")
                try await write("old", under: lease)
            }
        } catch let error as LockError where error.code == .fenced {
            print("late writer: refused by the fenced file: \(error.message)")
        }
    }
    exit(0)
}

try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
let late = try Process.run(URL(filePath: CommandLine.arguments[0]), arguments: [directory])

try await withLockService(store: SQLiteLockStore()) { locks in
    while try await locks.holders(of: "report").isEmpty { try await Task.sleep(for: .milliseconds(10)) }
    // Waits until the lease of the suspended process has ended.
    try await locks.withLock("report") { lease in
        try await write("new", under: lease)
        print("this process: got the lock with token \(lease.fencingToken), and wrote the new report")
    }
}
kill(late.processIdentifier, SIGCONT)
late.waitUntilExit()

let inPlain = try String(contentsOf: plain, encoding: .utf8)
let inFenced = String(decoding: try await fenced.read()?.value ?? Data(), as: UTF8.self)
try FileManager.default.removeItem(atPath: directory)
let isRight = inPlain == "old" && inFenced == "new"
print("\(isRight ? "ok" : "failed"): the plain file has the \(inPlain) report, the fenced file the \(inFenced) one")
exit(isRight ? 0 : 1)
