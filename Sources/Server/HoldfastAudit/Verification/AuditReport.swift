// SPDX-License-Identifier: Apache-2.0

/// The first line at which an audit log is not as it was written.
package struct AuditFault: Sendable, Hashable, CustomStringConvertible {
    /// What is wrong.
    package enum Problem: String, Sendable, Hashable, CaseIterable {
        /// The content of an entry was changed.
        case changed
        /// Entries are missing between two others.
        case removed
        /// Entries stand in another order, or twice.
        case reordered
        /// An entry does not belong to the one before it: one of them was replaced.
        case replaced
        /// A line is not an entry.
        case foreign
        /// An entry has a version of the format that this program does not know.
        case unknownVersion
        /// An entry is not signed, although a key is given.
        case unsigned
        /// An entry is signed with a key that is not given.
        case otherKey
        /// The signature of an entry is wrong.
        case wrongSignature
        /// The log ends before an entry whose head was noted.
        case cutOff
        /// A noted head belongs to another log, or the log was written anew.
        case otherHead
        /// A noted head belongs to an earlier file that is not among the given ones.
        case missingFile
    }

    /// What is wrong.
    package let problem: Problem
    /// The file.
    package let file: String
    /// The line in the file, from 1.
    package let line: Int
    /// What is wrong, in a few words that name the entries.
    package let message: String

    /// The file, the line and the message.
    package var description: String { "\(self.file), line \(self.line): \(self.message)" }
}

/// What ``AuditVerification`` found out.
package struct AuditReport: Sendable, Hashable {
    /// The first fault; `nil` if the log is intact.
    package internal(set) var fault: AuditFault?
    /// The number of entries that are intact, up to the first fault.
    package internal(set) var count = 0
    /// The number of the first entry; above 1 if older files were removed or not given.
    package internal(set) var first: UInt64?
    /// The last entry before the fault or the end, which can be noted for a later verification.
    package internal(set) var head: AuditHead?
    /// The time of that entry.
    package internal(set) var lastTime: String?
    /// The number of entries that were written before the log had a key.
    ///
    /// Always 0 without keys, because nothing is known about signatures then.
    package internal(set) var unsignedCount = 0
    /// Whether the process that wrote the log ended in an orderly way.
    ///
    /// Otherwise it still runs, it crashed, or the end of the log is cut off.
    package internal(set) var isClosed = false
    /// The number of times that a process began to write, although the one before had not ended in an orderly way.
    ///
    /// Each one is a crash, or an end that was cut off before the log went on.
    package internal(set) var uncleanEndCount = 0
    /// The number of incomplete lines, which a crash or a full disk leaves behind.
    package internal(set) var incompleteCount = 0
}
