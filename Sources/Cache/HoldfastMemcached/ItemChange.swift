// SPDX-License-Identifier: Apache-2.0

import HoldfastTiers
import NIOCore

/// The change of one item: a write of an entry, or its removal.
///
/// The servers cannot decide whether a change is allowed. The client therefore reads the item, decides, and writes on the
/// condition that the item is still the same; or writes at once if it has read the item before.
///
/// Every write depends on a CAS value, that of a placeholder if nothing else is there. No CAS value comes back, so a write
/// that arrives after its call has failed cannot undo a later one. No write is sent twice, so its reply says whether it won.
///
/// The type is a value without side effects: it says which command comes next, and gets the answer.
struct ItemChange: Sendable {
    /// What is changed.
    enum Purpose: Sendable {
        /// An entry is written, under an epoch of the generation table.
        case write(TierWrite, epoch: UInt64)
        /// An entry is removed, and the tombstone stays for a number of seconds.
        case remove(timeToLive: UInt32)
    }

    /// What comes next.
    enum Step: Sendable {
        /// Read the item.
        case read
        /// Write the item, if it still has the CAS value that was read.
        case write(StoredItem.Content, cas: UInt64, over: UInt32)
        /// Nothing is there. Find out whether the server has ever lost an item; see ``confirm(hasLostNothing:)``.
        case confirm(StoredItem)
        /// Nothing.
        case done(TierWriteReply)
    }

    /// How long the placeholder of a change stays, in seconds.
    private static let placeholderTimeToLive: UInt32 = 60

    let name: ItemNames.Name
    private let purpose: Purpose
    private(set) var step = Step.read
    /// The process whose CAS value the next write depends on.
    private(set) var process: MemcachedProcess?
    /// Whether the write is based on a read that this process remembers.
    private let followsMiss: Bool

    /// Prepares a change.
    ///
    /// - Parameters:
    ///   - name: The name of the item.
    ///   - purpose: What is changed.
    ///   - miss: The read on which the write is based, if it is remembered.
    ///   - now: The current time.
    init(_ name: ItemNames.Name, purpose: Purpose, miss: RecentMisses.Miss? = nil, now: ContinuousClock.Instant) {
        self.name = name
        self.purpose = purpose
        self.followsMiss = miss != nil
        guard let miss, case .write(let write, let epoch) = purpose else { return }
        let left = now.duration(to: miss.tombstoneEnd).components.seconds
        self.process = miss.process
        self.step = .write(
            .entry(write, baseVersion: miss.version, epoch: epoch),
            cas: miss.cas,
            over: left < 0 ? 0 : UInt32(clamping: left + 1)
        )
    }

    /// The result; `nil` while there are further steps.
    var reply: TierWriteReply? { if case .done(let reply) = self.step { reply } else { nil } }

    /// Whether the next command is a read.
    var readsNext: Bool { if case .read = self.step { true } else { false } }

    /// The next command; `nil` if none is needed.
    var command: MemcachedCommand? {
        switch self.step {
        case .read:
            let needsValue = if case .write(let write, _) = self.purpose { write.condition != .always } else { false }
            return .get(MetaGet(self.name.text, returnsValue: needsValue, placeholderLife: Self.placeholderTimeToLive))
        case .write(let content, let cas, let left):
            return .set(StoredItem.command(content, name: self.name, over: left, if: .unchanged(cas)))
        case .confirm, .done: return nil
        }
    }

    /// Begins anew, because the item has changed or the server was restarted.
    mutating func restart() { (self.process, self.step) = (nil, .read) }

    /// Processes the answer to the last command.
    ///
    /// - Parameters:
    ///   - reply: The answer.
    ///   - process: The process that gave it.
    /// - Throws: ``MemcachedError`` if the server cannot carry out the command.
    mutating func receive(_ reply: MemcachedReply, from process: MemcachedProcess) throws(MemcachedError) {
        if reply.status == .failed { throw reply.failure }
        switch self.step {
        case .read:
            guard reply.status == .done else {
                throw MemcachedError(.unavailable, message: "the Memcached server is out of memory for a new item")
            }
            self.decide(StoredItem(reply, long: self.name.long), process: process)
        case .write:
            if reply.status == .done {
                self.step = .done(.written(version: process.version(of: reply.cas)))
            } else {
                self.restart()
            }
        case .confirm, .done: break
        }
    }

    /// Decides about a write at a key without an entry, a tombstone or anything else.
    ///
    /// The entry that the writer has seen may have ended. It may also have been removed, and the tombstone evicted.
    ///
    /// - Parameter hasLostNothing: Whether the server has never lost an item, so that there cannot have been a tombstone.
    mutating func confirm(hasLostNothing: Bool) {
        guard case .confirm(let item) = self.step, case .write(let write, let epoch) = self.purpose,
            case .version(let seen) = write.condition, let process = self.process
        else { return }
        self.step =
            hasLostNothing
            ? .write(.entry(write, baseVersion: seen, epoch: epoch), cas: item.cas, over: 0)
            : .done(.refused(version: process.version(of: item.cas)))
    }

    private mutating func decide(_ item: StoredItem, process: MemcachedProcess) {
        self.process = process
        guard case .write(let write, let epoch) = self.purpose else {
            guard case .remove(let timeToLive) = self.purpose else { return }
            self.step = .write(.tombstone(timeToLive: timeToLive), cas: item.cas, over: item.tombstoneLeft)
            return
        }
        guard case .version(let seen) = write.condition else {
            let content = StoredItem.Content.entry(write, baseVersion: StoredItem.noBaseVersion, epoch: epoch)
            self.step = .write(content, cas: item.cas, over: item.tombstoneLeft)
            return
        }
        let version = process.version(of: item.cas)
        if item.kind == .nothing {
            // Somebody removed or deleted what this process has read, or the server evicted it.
            self.step = self.followsMiss ? .done(.refused(version: version)) : .confirm(item)
        } else if let baseVersion = item.baseVersion(for: write.token, seen: seen, version: version) {
            self.step = .write(
                .entry(write, baseVersion: baseVersion, epoch: epoch),
                cas: item.cas,
                over: item.tombstoneLeft
            )
        } else {
            self.step = .done(.refused(version: version))
        }
    }
}
