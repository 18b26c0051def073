// SPDX-License-Identifier: Apache-2.0

// Several processes share a cache on Redis. One is killed in the middle of a load; another one invalidates a tag.

import Foundation
import HoldfastKit

guard let url = ProcessInfo.processInfo.environment["REDIS_URL"] else {
    print("Set REDIS_URL, or start this program with `Examples/run SharedCache`, which starts a Redis of its own.")
    exit(64)
}

// The main process starts this program again for each of the other parts.
let program = URL(filePath: CommandLine.arguments[0])
let part = CommandLine.arguments.dropFirst().first ?? "main process"

let isRight = try await withHoldfast(url: url) { holdfast in
    let pages = try holdfast.caches.sharedCache("pages", of: String.self, keyedBy: String.self) {
        $0.options.timeToLive = .seconds(300)
        $0.options.tags = ["news"]
        $0.loadLease = .seconds(1)  // how long a killed process delays the load of another one
    }

    /// Reads the page, and makes it if no process has one.
    @Sendable func read() async throws -> String { try await pages.value(for: "home") { "page of the \(part)" } }

    switch part {
    case "victim":
        _ = try await pages.value(for: "home") {
            print("victim: begins to load the page, which takes a minute")
            // The lock only tells the main process when to kill this one.
            try await holdfast.locks.withLock("loading") { _ in try await Task.sleep(for: .seconds(60)) }
            return "page of the victim"
        }
        return false

    case "editor":
        let old = try await read()
        try await pages.invalidate(tag: "news")
        let new = try await read()
        print("editor: got the \(old), invalidated the tag `news`, and loaded the \(new)")
        return old == "page of the main process" && new == "page of the editor"

    default:
        let victim = try Process.run(program, arguments: ["victim"])
        while try await holdfast.locks.holders(of: "loading").isEmpty {
            try await Task.sleep(for: .milliseconds(10))
        }
        try await Task.sleep(for: .milliseconds(200))
        kill(victim.processIdentifier, SIGKILL)
        let killed = ContinuousClock.now
        let page = try await read()
        print("main process: killed the victim, and loaded the \(page) after \(killed.duration(to: .now))")

        let editor = try Process.run(program, arguments: ["editor"])
        while editor.isRunning { try await Task.sleep(for: .milliseconds(10)) }
        // The invalidation arrives as a message, a moment after it was made.
        while try await read() != "page of the editor" { try await Task.sleep(for: .milliseconds(10)) }
        print("main process: got the page of the editor, without a load of its own")
        return page == "page of the main process" && editor.terminationStatus == 0
    }
}
if part == "main process" {
    print(isRight ? "ok: a killed load was replaced, and an invalidation reached the other process" : "failed")
}
exit(isRight ? 0 : 1)
