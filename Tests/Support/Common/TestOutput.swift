// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastSystem
import Synchronization
import Testing

/// Collects log lines and child output, so that `.ci/quietly` can show them only for the tests that fail.
///
/// Each line is appended to the file in `HOLDFAST_TEST_OUTPUT`, after the test's name and a tab. The name is empty for
/// a line that was written outside of any test's tasks. Without the variable, the lines go to standard error.
package enum TestOutput {
    private static let path = getenv("HOLDFAST_TEST_OUTPUT").map { String(cString: $0) }

    /// Records text as output of the current test.
    package static func record(_ text: String) {
        guard let path = Self.path else {
            try? FileDescriptor(borrowing: STDERR_FILENO).write(Array(text.utf8))
            return
        }
        // This is how Swift Testing prints the name.
        let name = Test.current.map { test in test.displayName.map { "\"\($0)\"" } ?? test.name } ?? ""
        let lines = text.split(separator: "\n").map { "\(name)\t\($0)\n" }.joined()
        try? FileDescriptor(opening: path, flags: O_WRONLY | O_APPEND, followsLinks: true).write(Array(lines.utf8))
    }
}

/// Sends Holdfast's default log to ``TestOutput``. `Tests/Support/Defaults` calls it when the test process starts.
@_cdecl("holdfast_capture_log")
package func captureLog() {
    StandardErrorLog.destination.withLock { $0 = { TestOutput.record($0) } }
}
