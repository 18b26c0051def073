// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedisClient
import Synchronization

/// Writes the `line` of an owner into a command, without making a string of it.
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
            let text = process.fields
            last = Process(instance: process.instance, text: text)
            return text
        }
        return Line(owner: owner, process: shared)
    }
}
