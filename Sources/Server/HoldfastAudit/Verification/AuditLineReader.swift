// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// Reads the lines of an audit log, as it was written or as people copied it.
///
/// It needs the same memory for files of any size. Its functions block.
package final class AuditLineReader {
    /// A line without its end.
    package struct Line: Sendable, Hashable {
        /// Its number in the file, from 1.
        package let number: Int
        /// Its bytes; only the first ones if it is longer than any entry.
        package let bytes: [UInt8]
        /// The number of its bytes.
        package let length: Int
        /// Whether it has an end, which the last line lacks after a crash.
        package let isComplete: Bool
    }

    private static let newline = UInt8(ascii: "\n")
    private static let byteOrderMark: [UInt8] = [0xEF, 0xBB, 0xBF]

    /// The file.
    package let path: String
    private let file: FileDescriptor
    private var buffer: [UInt8] = []
    private var start = 0
    private var number = 0
    /// The number of bytes to read: a file that a process writes is read up to its present end.
    private var remaining = Int.max

    /// Opens a file.
    ///
    /// - Parameter path: The file.
    /// - Throws: ``AuditError`` if it cannot be read, or is compressed or UTF-16.
    package init(path: String) throws(AuditError) {
        self.file = try Self.openFile(path)
        self.path = path
        if let status = try? self.file.status(), status.isRegularFile { self.remaining = Int(status.st_size) }
        // The first line is needed to sort files.
        while self.buffer.count <= AuditLine.maximumLength, !self.buffer.contains(Self.newline), try self.fill() {}
        if let problem = Self.problem(with: self.buffer) { throw AuditError("\(path) \(problem)") }
        if self.buffer.starts(with: Self.byteOrderMark) { self.start = Self.byteOrderMark.count }
    }

    private static func openFile(_ path: String) throws(AuditError) -> FileDescriptor {
        do { return try FileDescriptor(opening: path, flags: O_RDONLY, followsLinks: true) } catch {
            throw AuditError(error.reworded(to: "read").message)
        }
    }

    /// Why a file with this start cannot be read as text.
    private static func problem(with start: [UInt8]) -> String? {
        let compressed: [[UInt8]] = [[0x1F, 0x8B], [0x28, 0xB5, 0x2F, 0xFD], [0xFD, 0x37, 0x7A], Array("BZh".utf8)]
        if compressed.contains(where: start.starts) {
            return "is compressed; unpack it first, for example with gunzip --keep"
        }
        if start.starts(with: [0xFF, 0xFE]) || start.starts(with: [0xFE, 0xFF]) {
            return "was converted to UTF-16, which changes every entry; copy the original file"
        }
        return nil
    }

    /// Reads the next line.
    ///
    /// - Returns: The line, or `nil` at the end.
    /// - Throws: ``AuditError`` if the file cannot be read.
    package func next() throws(AuditError) -> Line? {
        var (searched, skipped) = (self.start, 0)
        while true {
            if let end = self.buffer[searched...].firstIndex(of: Self.newline) {
                defer { self.start = end + 1 }
                return self.line(to: end, skipped: skipped, isComplete: true)
            }
            // Of a line that is too long for an entry, only the start is kept.
            let excess = max(0, self.buffer.count - self.start - AuditLine.maximumLength - 1)
            self.buffer.removeLast(excess)
            skipped += excess
            self.buffer.removeFirst(self.start)
            self.start = 0
            searched = self.buffer.count
            guard try self.fill() else {
                guard !self.buffer.isEmpty else { return nil }
                defer { self.buffer = [] }
                return self.line(to: self.buffer.count, skipped: skipped, isComplete: false)
            }
        }
    }

    private func line(to end: Int, skipped: Int, isComplete: Bool) -> Line {
        self.number += 1
        // Some programs end lines with CR LF when they copy a file.
        let hasReturn = isComplete && end > self.start && self.buffer[end - 1] == UInt8(ascii: "\r")
        let bytes = self.buffer[self.start..<(hasReturn ? end - 1 : end)]
        return Line(number: self.number, bytes: Array(bytes), length: bytes.count + skipped, isComplete: isComplete)
    }

    /// Reads more bytes; returns whether there were any.
    private func fill() throws(AuditError) -> Bool {
        do {
            let bytes = try self.file.readAvailable(atMost: min(FileDescriptor.chunkSize, self.remaining))
            self.buffer += bytes
            self.remaining -= bytes.count
            return !bytes.isEmpty
        } catch {
            throw AuditError(error.message)
        }
    }
}

extension AuditLineReader {
    /// Opens the files of a log.
    ///
    /// They are sorted by their first entries, because names such as `audit.log.10` do not sort by age.
    ///
    /// - Parameter paths: The files or pipes.
    /// - Returns: The open files, oldest first.
    /// - Throws: ``AuditError`` if one cannot be read.
    package static func open(_ paths: [String]) throws(AuditError) -> [AuditLineReader] {
        var files: [(first: UInt64, index: Int, reader: AuditLineReader)] = []
        for path in paths {
            let reader = try AuditLineReader(path: path)
            files.append((reader.firstSequence ?? 0, files.count, reader))
        }
        return files.sorted { ($0.first, $0.index) < ($1.first, $1.index) }.map(\.reader)
    }

    /// The number of the first entry near the start of the file.
    private var firstSequence: UInt64? {
        self.buffer[self.start...].split(separator: Self.newline).lazy.compactMap { line in
            AuditLine.link(of: line.last == UInt8(ascii: "\r") ? line.dropLast() : line)?.head.sequence
        }
        .first
    }
}
