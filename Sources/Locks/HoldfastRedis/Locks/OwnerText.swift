// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedisClient
import Synchronization

/// The text form of an owner: one line with tabs, `instance-serial host pid started program label`.
///
/// Every acquire request contains it. It is shorter than JSON and needs no parser.
struct OwnerText: Sendable {
    private struct Process: Sendable {
        let instance: UInt64
        let text: String
    }

    /// The text that all owners of a process share, which is built once.
    private final class Cache: Sendable {
        let last = Mutex<Process?>(nil)
    }

    /// The line of one owner.
    struct Line {
        fileprivate let owner: OwnerID
        /// The fields from the host to the program, with the tabs around them.
        fileprivate let process: String

        /// The longest that the line can be: its id has at most 37 bytes.
        var maximumLength: Int { 37 + self.process.utf8.count + (self.owner.label?.utf8.count ?? 0) }

        /// Writes the line into a part of a command.
        func write(to part: inout CommandEncoder.Cursor) {
            part.hexadecimal(self.owner.process.instance)
            part.character("-")
            part.decimal(self.owner.serial)
            part.text(self.process)
            part.text(self.owner.label ?? "")
        }
    }

    private let cache = Cache()

    /// Returns the text of an owner.
    func text(of owner: OwnerID) -> Line {
        let process = owner.process
        let shared = self.cache.last.withLock { last in
            if let last, last.instance == process.instance { return last.text }
            let text =
                "\t\(Self.cleaned(process.host))\t\(process.pid)\t\(process.started)\t\(Self.cleaned(process.program))\t"
            last = Process(instance: process.instance, text: text)
            return text
        }
        return Line(owner: owner, process: shared)
    }

    /// Parses an owner; `nil` if the text is invalid.
    static func owner(_ text: String) -> OwnerID? {
        let fields = text.utf8.split(separator: UInt8(ascii: "\t"), maxSplits: 5, omittingEmptySubsequences: false)
            .map(Substring.init)
        guard fields.count == 6 else { return nil }
        guard let (instance, serial) = OwnerID.parse(id: String(fields[0])),
            let pid = Int32(fields[2]), let started = UInt64(fields[3])
        else { return nil }
        return OwnerID(
            process: ProcessIdentity(
                instance: instance,
                host: Self.cleaned(String(fields[1])),
                pid: pid,
                started: started,
                program: Self.cleaned(String(fields[4]))
            ),
            serial: serial,
            label: fields[5].isEmpty ? nil : String(fields[5])
        )
    }

    /// Returns the text without control characters, which would break the line format and could affect terminals.
    private static func cleaned(_ text: String) -> String {
        guard text.unicodeScalars.contains(where: Self.isControl) else { return text }
        return String(String.UnicodeScalarView(text.unicodeScalars.map { Self.isControl($0) ? "?" : $0 }))
    }

    private static func isControl(_ scalar: Unicode.Scalar) -> Bool {
        scalar.value < 0x20 || (0x7F...0x9F).contains(scalar.value)
    }
}
