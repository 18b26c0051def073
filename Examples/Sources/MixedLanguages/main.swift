// SPDX-License-Identifier: Apache-2.0

// Adds an S to the text in a file, 30 times, under the lock `letters` on Redis. `letters.py` adds a P in Python.

import Foundation
import HoldfastKit

guard let url = ProcessInfo.processInfo.environment["REDIS_URL"], CommandLine.arguments.count == 2 else {
    print("usage: REDIS_URL=redis://HOST MixedLanguages FILE")
    exit(64)
}
let file = CommandLine.arguments[1]

try await withHoldfast(url: url) { holdfast in
    for _ in 1...30 {
        try await holdfast.locks.withLock("letters") { _ in
            let text = try String(contentsOfFile: file, encoding: .utf8)
            try await Task.sleep(for: .milliseconds(10))
            try (text + "S").write(toFile: file, atomically: false, encoding: .utf8)
        }
        try await Task.sleep(for: .milliseconds(10))
    }
}
