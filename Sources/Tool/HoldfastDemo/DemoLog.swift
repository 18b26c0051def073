// SPDX-License-Identifier: Apache-2.0

import HoldfastConsole
import HoldfastSystem

/// The log of all workers of the demo.
///
/// Each line is written with one call, so that lines never mix.
package struct DemoLog: Sendable {
    private let path: String

    /// Creates a log with a path; the file is created by the first event.
    package init(path: String) { self.path = path }

    /// Appends a line.
    ///
    /// - Throws: ``CommandFailure`` if the log cannot be written.
    package func append(_ event: DemoEvent) throws {
        let descriptor = open(self.path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else {
            throw CommandFailure(ExitStatus.unavailable, message: "cannot write the demo's log: \(Errno.text)")
        }
        defer { close(descriptor) }
        try Output.write(event.line + "\n", to: descriptor)
    }

    /// Reads the events after a position in the log.
    ///
    /// - Parameter offset: The position in bytes, which is moved to the end of the last complete line.
    /// - Returns: The events in the order of the log.
    package func events(after offset: inout Int) -> [DemoEvent] {
        guard let bytes = try? FileDescriptor(opening: self.path, flags: O_RDONLY).readAll(limit: .max),
            bytes.count > offset,
            let end = bytes.lastIndex(of: UInt8(ascii: "\n")), end >= offset
        else { return [] }
        let text = String(decoding: bytes[offset...end], as: UTF8.self)
        offset = end + 1
        return text.split(separator: "\n").compactMap { DemoEvent(line: $0) }
    }
}
