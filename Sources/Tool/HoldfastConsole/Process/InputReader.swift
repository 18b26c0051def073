// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// Reads a file or stdin without blocking a thread while no input arrives.
///
/// For use by one task.
package final class InputReader {
    /// A line without its end.
    package enum Line: Sendable, Hashable {
        /// Its bytes.
        case bytes([UInt8])
        /// The line exceeds the limit; its content is dropped.
        case tooLong
    }

    /// The pause between two checks for new input.
    private static let pause: Duration = .milliseconds(5)

    private let file: FileDescriptor
    private let name: String
    private var buffer: [UInt8] = []
    private var start = 0
    private var isAtEnd = false

    /// The whole content of a text file in UTF-8; `nil` for other input, which is read in parts.
    private let text: [UInt8]?
    /// The position at which reading began; `nil` if the input can be read only once.
    private let origin: off_t?

    /// Opens a file.
    ///
    /// - Parameters:
    ///   - path: The file, or `-` for stdin.
    ///   - isText: Whether a file is read at once, in any Unicode encoding. Standard input and pipes are not converted.
    /// - Throws: ``CommandFailure``.
    package init(_ path: String, isText: Bool = false) throws {
        let name = path == "-" ? "stdin" : TerminalText.escaped(path)
        let file = try Self.open(path, named: name)
        let offset = (try? file.status().isRegularFile) == true ? lseek(file.rawValue, 0, SEEK_CUR) : -1
        self.origin = offset < 0 ? nil : offset
        self.name = name
        self.file = file
        let isTextFile = isText && offset >= 0 && path != "-"
        self.text = isTextFile ? Array(try TextFile.text(at: path, failingWith: ExitStatus.dataError).utf8) : nil
        self.begin()
    }

    private func begin() {
        self.buffer = self.text ?? []
        self.start = 0
        self.isAtEnd = self.text != nil
    }

    private static func open(_ path: String, named name: String) throws -> FileDescriptor {
        if path == "-" { return FileDescriptor(borrowing: STDIN_FILENO) }
        do { return try FileDescriptor(opening: path, flags: O_RDONLY, followsLinks: true) } catch {
            throw CommandFailure(error, to: "read", name: name)
        }
    }

    /// Returns to the beginning.
    ///
    /// - Returns: Whether this is possible; a pipe can be read only once.
    package func rewind() -> Bool {
        guard let origin, lseek(self.file.rawValue, origin, SEEK_SET) == origin else { return false }
        self.begin()
        return true
    }

    /// Whether the input can be read a second time.
    package var isFile: Bool { self.origin != nil }

    /// The next bytes that arrive, at least one; `nil` at the end.
    ///
    /// - Throws: ``CommandFailure``, or `CancellationError`.
    package func part() async throws -> [UInt8]? {
        while self.start == self.buffer.count, !self.isAtEnd { try await self.read() }
        defer { (self.buffer, self.start) = ([], 0) }
        return self.start < self.buffer.count ? Array(self.buffer[self.start...]) : nil
    }

    /// The first byte that is neither white space nor a byte order mark, which stays in the buffer; `nil` if there is none.
    ///
    /// - Throws: ``CommandFailure``, or `CancellationError`.
    package func firstSign() async throws -> UInt8? {
        while true {
            if self.start == 0, JSONCheck.hasMark(self.buffer) { self.start = 3 }
            let sign = self.buffer[self.start...].first {
                $0 != 0x20 && $0 != 0x09 && $0 != 0x0A && $0 != 0x0D
            }
            if sign != nil || self.isAtEnd { return sign }
            try await self.read()
        }
    }

    /// Reads the whole input.
    ///
    /// - Parameter limit: The maximum number of bytes.
    /// - Returns: The bytes, or `nil` if there are more.
    /// - Throws: ``CommandFailure``, or `CancellationError`.
    package func all(limit: Int) async throws -> [UInt8]? {
        while !self.isAtEnd, self.buffer.count <= limit { try await self.read() }
        return self.buffer.count <= limit ? self.buffer : nil
    }

    /// The next line.
    ///
    /// - Parameter limit: The maximum number of bytes in a line.
    /// - Returns: The line, or `nil` at the end.
    /// - Throws: ``CommandFailure``, or `CancellationError`.
    package func line(limit: Int) async throws -> Line? {
        var searched = self.start
        var isTooLong = false
        while true {
            if let end = self.buffer[searched...].firstIndex(of: UInt8(ascii: "\n")) {
                defer { self.start = end + 1 }
                return isTooLong || end - self.start > limit ? .tooLong : .bytes(Array(self.buffer[self.start..<end]))
            }
            if self.isAtEnd {
                defer { self.start = self.buffer.count }
                if self.buffer.count - self.start > limit { isTooLong = true }
                if isTooLong { return .tooLong }
                return self.start < self.buffer.count ? .bytes(Array(self.buffer[self.start...])) : nil
            }
            if self.buffer.count - self.start > limit {
                isTooLong = true
                self.start = self.buffer.count
            }
            self.buffer.removeFirst(self.start)
            self.start = 0
            searched = self.buffer.count
            try await self.read()
        }
    }

    /// Waits for input, and reads it.
    private func read() async throws {
        var ready = pollfd(fd: self.file.rawValue, events: Int16(POLLIN), revents: 0)
        while poll(&ready, 1, 0) == 0 { try await Task.sleep(for: Self.pause, clock: .continuous) }
        let bytes: [UInt8]
        do { bytes = try self.file.readAvailable() } catch {
            if error.code == EAGAIN { return }
            throw CommandFailure(error, to: "read", name: self.name)
        }
        self.isAtEnd = bytes.isEmpty
        self.buffer += bytes
    }
}
