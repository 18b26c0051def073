// SPDX-License-Identifier: Apache-2.0

/// Checks whether the files of an audit log are as they were written.
///
/// ```swift
/// let report = try AuditVerification(keys: [key]).verify(files: ["audit.log.20260131T140307Z", "audit.log"])
/// if let fault = report.fault { print(fault) }
/// ```
///
/// Without a key, somebody who can write the files can make a new chain that passes. Without a noted head, a missing end
/// does not show.
package struct AuditVerification: Sendable {
    private let keys: [AuditKey]
    private let heads: [AuditHead]

    /// Creates a verification.
    ///
    /// - Parameters:
    ///   - keys: The keys with which the log was signed; none to check hashes only.
    ///   - heads: Heads that were noted elsewhere.
    package init(keys: [AuditKey] = [], heads: [AuditHead] = []) {
        self.keys = keys
        self.heads = heads
    }

    /// Reads files up to the first fault.
    ///
    /// It blocks, and needs the same memory for files of any size.
    ///
    /// - Parameter paths: The files of one log, in any order.
    /// - Returns: What was found.
    /// - Throws: ``AuditError`` if a file cannot be read, or a noted head was not signed with one of the keys.
    package func verify(files paths: [String]) throws(AuditError) -> AuditReport {
        var check = AuditChainCheck(keys: self.keys, heads: self.heads)
        if let head = check.forgedHead {
            throw AuditError("the head of entry \(head.sequence) was not signed with a key that is given")
        }
        for reader in try AuditLineReader.open(paths) {
            check.begin(file: reader.path)
            while !check.isDone, let line = try reader.next() { check.add(line) }
        }
        return check.finish()
    }
}

/// Follows a chain line by line.
struct AuditChainCheck {
    private typealias Location = (file: String, line: Int)

    private let keys: [String: AuditKey]
    /// The noted heads that are not found yet.
    private var heads: [AuditHead]
    private var report = AuditReport()
    private var location: Location = ("", 0)
    /// A line that is no entry, which is fine if the next entry notes that it is incomplete.
    private var foreign: (location: Location, length: Int, isComplete: Bool)?
    /// The entries that are missing; if they come later, they were moved.
    private var missing: Range<UInt64>?
    private var lastLine: [UInt8] = []

    init(keys: [AuditKey], heads: [AuditHead]) {
        self.keys = Dictionary(keys.map { ($0.id, $0) }) { first, _ in first }
        self.heads = heads
    }

    /// A noted head with a signature of none of the keys.
    var forgedHead: AuditHead? {
        self.heads.first { head in
            guard let signature = head.signature, !self.keys.isEmpty else { return false }
            return !self.keys.values.contains { $0.signature(of: head.sequence, hash: head.hash) == signature }
        }
    }

    /// Whether further lines change nothing.
    var isDone: Bool { self.report.fault != nil && self.missing == nil }

    /// Begins with the lines of a file.
    mutating func begin(file: String) {
        if self.report.fault == nil { self.location = (file, 1) }
    }

    /// Checks the next line.
    mutating func add(_ line: AuditLineReader.Line) {
        guard self.report.fault == nil else { return self.searchMissing(in: line) }
        guard !line.bytes.isEmpty else { return }
        self.location.line = line.number
        guard let link = AuditLine.link(of: line.bytes[...]) else { return self.addForeign(line) }
        guard self.acceptForeign(before: line) else { return }
        self.checkChain(link)
        self.checkSignature(link)
        self.checkNoted(link.head)
        guard self.report.fault == nil else { return }
        self.report.first = self.report.first ?? link.head.sequence
        self.report.head = link.head
        self.followProcesses(line.bytes)
        self.report.count += 1
        self.lastLine = line.bytes
    }

    /// Counts processes that began to write although the one before had not closed the log.
    private mutating func followProcesses(_ line: [UInt8]) {
        let action = AuditLine.isAboutLog(line) ? AuditRecord(line: line)?.action : nil
        if action == AuditAction.opened.name, self.report.count > 0, !self.report.isClosed {
            self.report.uncleanEndCount += 1
        }
        self.report.isClosed = action == AuditAction.closed.name
    }

    /// Ends the check after the last line.
    mutating func finish() -> AuditReport {
        if let foreign = self.foreign {
            if foreign.isComplete { self.fail(.foreign, because: "this line is not an entry", at: foreign.location) }
            self.report.incompleteCount += 1
        }
        self.report.lastTime = AuditRecord(line: self.lastLine)?.time
        let end = self.report.head?.sequence ?? 0
        if self.report.count == 0 {
            self.fail(.cutOff, because: "there are no entries, but every log has at least one")
        }
        if !self.keys.isEmpty, self.report.unsignedCount == self.report.count {
            self.fail(.unsigned, because: "no entry is signed")
        }
        for head in self.heads where head.sequence > end {
            self.fail(
                .cutOff,
                because: "the log ends with entry \(end), but entry \(head.sequence) was noted: the end is cut off"
            )
        }
        for head in self.heads where head.sequence < self.report.first ?? 1 {
            self.fail(
                .missingFile,
                because: "entry \(head.sequence), which was noted, is in an earlier file; name that one too"
            )
        }
        return self.report
    }

    // MARK: - Rules

    private mutating func checkChain(_ link: AuditLine.Link) {
        let number = link.head.sequence
        guard link.isUnchanged else { return self.fail(.changed, because: "entry \(number) was changed") }
        guard let last = self.report.head ?? (number == 1 ? .origin : nil) else { return }
        if number > last.sequence + 1 {
            let range = last.sequence + 1..<number
            self.fail(
                .removed,
                because: range.count == 1
                    ? "entry \(range.lowerBound) is missing"
                    : "entries \(range.lowerBound) to \(number - 1) are missing"
            )
            self.missing = range
        } else if number <= last.sequence {
            self.fail(
                .reordered,
                because: "entry \(number) comes after entry \(last.sequence): lines were moved or copied"
            )
        } else if link.previousHash != last.hash {
            self.fail(
                .replaced,
                because: "entry \(number) does not continue entry \(last.sequence): one of them was replaced"
            )
        }
    }

    private mutating func checkSignature(_ link: AuditLine.Link) {
        guard !self.keys.isEmpty else { return }
        let number = link.head.sequence
        guard let signature = link.head.signature else {
            // Entries from the time before the log had a key are covered by the next signature.
            guard self.report.unsignedCount == self.report.count else {
                return self.fail(.unsigned, because: "entry \(number) is not signed, but those before it are")
            }
            self.report.unsignedCount += 1
            return
        }
        guard let key = link.keyID.flatMap({ self.keys[$0] }) else {
            return self.fail(
                .otherKey,
                because: "entry \(number) is signed with another key, \(link.keyID ?? "without an id")"
            )
        }
        if key.signature(of: number, hash: link.head.hash) != signature {
            self.fail(.wrongSignature, because: "the signature of entry \(number) is wrong")
        }
    }

    private mutating func checkNoted(_ head: AuditHead) {
        for noted in self.heads where noted.sequence == head.sequence && noted.hash != head.hash {
            self.fail(
                .otherHead,
                because: "entry \(head.sequence) is not the one that was noted: the log was cut off or written anew"
            )
        }
        self.heads.removeAll { $0.sequence == head.sequence }
    }

    // MARK: - Lines that are no entries

    private mutating func addForeign(_ line: AuditLineReader.Line) {
        if line.bytes.starts(with: Array(#"{"v":"#.utf8)), !line.bytes.starts(with: Array(#"{"v":1,"#.utf8)) {
            return self.fail(.unknownVersion, because: "this entry needs a newer version of holdfast")
        }
        if let foreign = self.foreign {
            return self.fail(.foreign, because: "this line is not an entry", at: foreign.location)
        }
        self.foreign = (self.location, line.length, line.isComplete)
    }

    /// Returns whether an entry explains the foreign line before it, if there is one.
    private mutating func acceptForeign(before line: AuditLineReader.Line) -> Bool {
        guard let foreign = self.foreign else { return true }
        self.foreign = nil
        let record = AuditRecord(line: line.bytes)
        guard record?.action == AuditAction.repaired.name, record?.details?["bytes"] == "\(foreign.length)" else {
            self.fail(.foreign, because: "this line is not an entry", at: foreign.location)
            return false
        }
        self.report.incompleteCount += 1
        return true
    }

    /// Looks for missing entries after the fault, because moved entries are another fault than removed ones.
    private mutating func searchMissing(in line: AuditLineReader.Line) {
        guard let missing = self.missing, let fault = self.report.fault,
            let link = AuditLine.link(of: line.bytes[...]), missing.contains(link.head.sequence)
        else { return }
        self.missing = nil
        self.report.fault = AuditFault(
            problem: .reordered,
            file: fault.file,
            line: fault.line,
            message: "entry \(link.head.sequence) comes after entry \(missing.upperBound): lines were moved"
        )
    }

    /// Reports a fault, if it is the first one.
    private mutating func fail(_ problem: AuditFault.Problem, because message: String, at location: Location? = nil) {
        guard self.report.fault == nil else { return }
        let (file, line) = location ?? self.location
        self.report.fault = AuditFault(problem: problem, file: file, line: line, message: message)
    }
}
