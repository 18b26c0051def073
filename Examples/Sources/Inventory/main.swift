// SPDX-License-Identifier: Apache-2.0

// One worker of demo.sh: `Inventory NAME TASK`. HOLDFAST_STORE names ZooKeeper or a Redlock, and HOLDFAST_CACHES_STORE
// a Redis; the code is the same for both.

import Foundation
import HoldfastKit

/// Prints a line with the name of this worker.
func say(_ text: String) { FileHandle.standardOutput.write(Data("  \(CommandLine.arguments[1]) \(text)\n".utf8)) }

guard CommandLine.arguments.count >= 3, let folder = ProcessInfo.processInfo.environment["DATABASE"] else {
    print("start this example with `Examples/run Inventory`")
    exit(64)
}
let task = Array(CommandLine.arguments.dropFirst(2))

var configuration = HoldfastConfiguration()
// By default a deadlock ends after 0.2 s, before anybody can draw it.
configuration.locks.deadlocks = .detect(after: .seconds(3))

try await withHoldfast(HoldfastService.fromEnvironment(configuration: configuration)) { holdfast in
    let shop = try Shop(holdfast, database: Database(folder: folder))
    switch task[0] {
    case "quote":
        say("quotes \(try await shop.quote("tea"))")
    case "change":
        try await shop.changePrice(of: "tea", to: 120)
        say("has written 120 to the database and the cache")
    case "move":
        try await shop.moveStock(from: task[1], to: task[2])
    default:
        for price in 1...20 {
            try await shop.changePrice(of: "coffee", to: price)
            _ = try await shop.quote("coffee")
            try await Task.sleep(for: .milliseconds(200))
        }
        say("has made 20 changes and 20 quotes")
    }
}
