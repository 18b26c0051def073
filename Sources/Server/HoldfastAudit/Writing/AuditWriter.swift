// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// Appends entries to a chain that continues from file to file.
///
/// Its functions block. After an error, entries stay in the backlog, and the next call tries again.
struct AuditWriter {
    /// The number of bytes that are written at once.
    private static let partSize = 1 << 16

    /// The ends of the names of earlier files, such as `20260131T140307Z`.
    private static let rotationStyle = Date.ISO8601FormatStyle(dateSeparator: .omitted, timeSeparator: .omitted)

    private let path: String
    private let configuration: AuditLogConfiguration
    private let writeBytes: AuditFile.Write
    private let maximumFileSize: Int
    private var file: AuditFile?
    /// The size at which a new file begins.
    private var sizeLimit: Int
    /// The last entry that was written; `nil` before the first file is open.
    private var head: AuditHead?
    /// The entries that are not written.
    private(set) var backlog: ArraySlice<AuditEntry> = []
    /// Whether the next line must begin with the end of the last one.
    private var lacksNewline = false
    /// What the first entry of the next file says about earlier files.
    private var rotation: [String: String] = [:]

    init(path: String, configuration: AuditLogConfiguration, write: @escaping AuditFile.Write) {
        self.path = path
        self.configuration = configuration
        self.writeBytes = write
        self.maximumFileSize = max(configuration.maximumFileSize, Self.partSize)
        self.sizeLimit = self.maximumFileSize
    }

    // MARK: - Writing

    /// Writes the backlog and further entries.
    ///
    /// - Parameters:
    ///   - entries: The further entries.
    ///   - isAwaited: Whether to wait for the disk even if no entry is a change.
    /// - Throws: ``AuditError`` if an entry is not written.
    mutating func write(_ entries: [AuditEntry] = [], isAwaited: Bool = false) throws(AuditError) {
        self.backlog += entries
        var file = try self.open()
        let isUrgent = self.backlog.contains { $0.action.kind == .change || $0.action.kind == .log }
        while !self.backlog.isEmpty {
            try self.writePart(to: file)
            if file.size >= self.sizeLimit { file = try self.rotate(file) }
        }
        if isUrgent || isAwaited { try file.flush() }
    }

    /// Closes and unlocks the file; the next write opens it as a new process would.
    mutating func close() { (self.file, self.head) = (nil, nil) }

    /// Writes the first entries of the backlog.
    private mutating func writePart(to file: AuditFile) throws(AuditError) {
        var bytes = self.lacksNewline ? [UInt8(ascii: "\n")] : []
        let start = bytes.count
        var lines: [(end: Int, head: AuditHead)] = []
        let room = min(Self.partSize, self.sizeLimit - file.size)
        for entry in self.backlog {
            let previous = lines.last?.head ?? self.head ?? .origin
            let (line, head) = AuditLine.encode(entry, after: previous, key: self.configuration.key)
            bytes += line
            lines.append((bytes.count, head))
            if bytes.count >= room { break }
        }
        let (count, error) = file.append(bytes)
        // A line of which only the end is missing counts as written.
        let written = lines.prefix { $0.end - 1 <= count }
        for (entry, line) in zip(self.backlog, written) where entry.action.kind == .log {
            self.configuration.onHead(line.head)
        }
        self.backlog.removeFirst(written.count)
        self.head = written.last?.head ?? self.head
        if count > 0 { self.finishLine(of: file, incomplete: count - (written.last?.end ?? start)) }
        if let error { throw error }
    }

    /// Removes an incomplete line from the end of a file, or notes it where the file cannot become shorter.
    ///
    /// - Parameters:
    ///   - file: The file.
    ///   - count: The number of bytes of the line; -1 if only the end of a complete line is missing.
    private mutating func finishLine(of file: AuditFile, incomplete count: Int) {
        self.lacksNewline = count < 0 || count > 0 && !file.removeLast(count)
        if count > 0, self.lacksNewline { self.insert(Self.repaired(count)) }
    }

    /// Adds an entry that is written before all others.
    private mutating func insert(_ entry: AuditEntry) { self.backlog.insert(entry, at: self.backlog.startIndex) }

    private static func repaired(_ count: Int) -> AuditEntry {
        var entry = AuditEntry(.repaired, by: nil, reason: "the line before this entry was incomplete")
        entry.details["bytes"] = "\(count)"
        return entry
    }

    // MARK: - Files

    /// Returns the open file, or opens one if there is none, or if it was moved away.
    @discardableResult
    mutating func open() throws(AuditError) -> AuditFile {
        if let file = self.file, file.isStill(at: self.path) { return file }
        let file = try AuditFile(path: self.path, write: self.writeBytes)
        let end = try file.end()
        var first = AuditEntry(self.head == nil ? .opened : .continued, by: nil)
        first.details = self.rotation
        first.details["process"] = "\(getpid())"
        if self.head == nil { self.head = end.head }
        if self.head == nil { self.head = try self.lastHeadOfEarlierFiles() }
        self.insert(first)
        self.finishLine(of: file, incomplete: end.lacksNewline ? -1 : end.incomplete)
        // A line that could be removed is noted too, because it was the last sign of a process that crashed.
        if end.incomplete > 0, !self.lacksNewline { self.insert(Self.repaired(end.incomplete)) }
        (self.file, self.sizeLimit, self.rotation) = (file, self.maximumFileSize, [:])
        return file
    }

    /// Gives the file another name, and begins a new one.
    private mutating func rotate(_ file: AuditFile) throws(AuditError) -> AuditFile {
        try file.flush()
        var earlier = self.filesBeside { self.rotationTime(of: $0) != nil }.sorted()
        // Names sort by age even if the clock was set back, or if two files are full within a second.
        let latest = earlier.last.flatMap { self.rotationTime(of: $0) } ?? .distantPast
        let target = "\(self.path).\(max(Date.now, latest + 1).formatted(Self.rotationStyle))"
        guard rename(self.path, target) == 0 else {
            // The log goes on in a file that becomes too long, and tries again later.
            let reason = FileError(to: "rename", path: self.path).message
            self.backlog.append(AuditEntry(.continued, by: nil, outcome: .failed(code: "rename"), reason: reason))
            self.sizeLimit = file.size + self.maximumFileSize
            return file
        }
        self.rotation["previous"] = Self.name(of: target)
        earlier.append(target)
        let removed = earlier.dropLast(max(0, self.configuration.keptFiles)).filter { unlink($0) == 0 }
        if let last = removed.last { self.rotation["removed"] = "up to \(Self.name(of: last))" }
        file.createSuccessor()
        return try self.open()
    }

    /// The time in the name of a file that ``rotate(_:)`` has made, which the log may remove; `nil` for others.
    private func rotationTime(of path: String) -> Date? {
        let name = path.dropFirst(self.path.count)
        guard name.wholeMatch(of: /\.[0-9]{8}T[0-9]{6}Z/) != nil else { return nil }
        return try? Date(String(name.dropFirst()), strategy: Self.rotationStyle)
    }

    /// The last entry of the files before this one; the origin if there are none.
    private func lastHeadOfEarlierFiles() throws(AuditError) -> AuditHead {
        var last = AuditHead.origin
        // `logrotate` has names such as audit.log.1 and audit.log-20260131.
        for path in self.filesBeside({ $0.dropFirst(self.path.count).prefixMatch(of: /[.-][0-9]/) != nil }) {
            if let head = try AuditFile.head(ofFile: path), head.sequence > last.sequence { last = head }
        }
        return last
    }

    /// The paths in the same directory that begin with the path of the log.
    private func filesBeside(_ isIncluded: (_ path: String) -> Bool) -> [String] {
        let directory = self.path.lastIndex(of: "/").map { String(self.path[...$0]) } ?? ""
        let names = try? FileManager.default.contentsOfDirectory(atPath: directory.isEmpty ? "." : directory)
        return (names ?? []).map { directory + $0 }.filter { $0.hasPrefix(self.path) && isIncluded($0) }
    }

    private static func name(of path: String) -> String { String(path.split(separator: "/").last ?? "") }
}
