// SPDX-License-Identifier: Apache-2.0

import Foundation

/// A file to which several processes append values as lines of JSON.
final class LineFile<Value: Codable>: Sendable {
    private let file: Int32

    init(path: String) throws {
        self.file = open(path, O_RDWR | O_APPEND | O_CREAT | O_CLOEXEC, 0o600)
        guard self.file >= 0 else { throw Failure("cannot write \(path): error \(errno)") }
    }

    deinit { close(self.file) }

    /// Adds a value with one write, so that it outlasts a kill and no line of another process gets in between.
    func append(_ value: Value) {
        // The first line end separates the value from a part of a line that a killed process has left.
        let line = [0x0A] + ((try? JSONEncoder().encode(value)) ?? Data()) + [0x0A]
        precondition(write(self.file, Array(line), line.count) == line.count, "a file of the run cannot be written")
    }

    /// Returns the values of the complete lines after an offset, and moves the offset behind them.
    func read(from offset: inout Int) throws -> [Value] {
        let size = Int(lseek(self.file, 0, SEEK_END))
        var bytes = [UInt8](repeating: 0, count: max(0, size - offset))
        guard pread(self.file, &bytes, bytes.count, off_t(offset)) == bytes.count else {
            throw Failure("cannot read a file of the run: error \(errno)")
        }
        guard let end = bytes.lastIndex(of: 0x0A) else { return [] }
        offset += end + 1
        let decoder = JSONDecoder()
        return bytes[..<end].split(separator: 0x0A).compactMap { try? decoder.decode(Value.self, from: Data($0)) }
    }
}
