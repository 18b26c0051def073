// SPDX-License-Identifier: Apache-2.0

#if Encryption
public import HoldfastSystem
import HoldfastTiers

/// The text in which people and programs keep the keys of caches: one key a line, and comments after `#`.
///
/// ```
/// # Keys of the shop's cache
/// 1f3a9c02 xaes-256-gcm previous 2026-03-01T09:00:00Z 3q2+7w…
/// 7c0be512 xaes-256-gcm primary 2026-03-01T09:00:00Z Vt0Zkw…
/// ```
///
/// Every key decrypts, and the primary one encrypts. A key is replaced in four steps, so that no process meets a value
/// whose key it does not have:
///
/// 1. ``adding(_:at:)`` a key, and distribute the file to all processes.
/// 2. ``promoting(_:at:afterDistribution:)`` the key, and distribute the file.
/// 3. Wait until all processes have the file, and then for the longest lifetime of cached values.
/// 4. ``retiring(_:at:afterLifetime:)`` the previous key, and distribute the file.
///
/// Each step returns a new value, whose ``text`` replaces the file. Comments stay. The first promotion adds a line with
/// the id `6e616d65`. It keeps the secret that hashes keys and tags, so that entries keep their names.
public struct KeyFile: Sendable {
    /// What a key is used for.
    public enum Role: String, Sendable, Hashable, CaseIterable {
        /// The key decrypts, and will encrypt when all processes have it.
        case next
        /// The key encrypts and decrypts.
        case primary
        /// The key decrypts values that are still cached. This is the role of a line that names none.
        case previous
    }

    /// A key in the file.
    public struct Entry: Sendable {
        /// The key.
        public let key: EncryptionKey
        /// What it is used for.
        public let role: Role
        /// The time since which it has this role, if the file says so.
        public let since: Date?
    }

    /// The lines, of which comments can contain former keys.
    private let lines: Concealed<[KeyLine]>
    private let newline: String
    /// The name of the file in errors.
    private let source: String?

    /// The comments at the top of a new file.
    private static let heading = [
        "# Keys of encrypted cache values: every key decrypts, and the primary one encrypts.",
        "# ID ALGORITHM ROLE TIME KEY, with the time since which the key has its role",
    ]

    /// Reads the text of a file; an empty string is a file without keys.
    ///
    /// - Parameters:
    ///   - text: The text.
    ///   - source: The name of the file for errors.
    /// - Throws: ``KeyRingError`` with the line and the cause.
    public init(_ text: String = "", source: String? = nil) throws(KeyRingError) {
        var lines: [KeyLine] = []
        var (keys, primary): ([EncryptionKey], Int?) = ([], nil)
        for (number, text) in zip(1..., text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)) {
            do throws(KeyRingError) {
                let line = try KeyLine(String(text))
                lines.append(line)
                guard let entry = line.entry else { continue }
                if let problem = entry.key.conflict(with: keys) { throw KeyRingError(problem) }
                keys.append(entry.key)
                guard entry.role == .primary else { continue }
                if let primary {
                    throw KeyRingError(
                        "line \(primary) has a primary key too; change the role of the older one to previous"
                    )
                }
                primary = number
            } catch {
                throw KeyRingError(error.message, source: source, line: number)
            }
        }
        self.init(lines: lines, newline: text.first(where: \.isNewline).map { String($0) } ?? "\n", source: source)
    }

    private init(lines: [KeyLine], newline: String, source: String?) {
        self.lines = Concealed(lines)
        self.newline = newline
        self.source = source
    }

    /// The text of the file, with the secrets.
    public var text: String { self.lines.secret.map(\.text).joined(separator: self.newline) }

    /// The keys that encrypt and decrypt, in the order of the file.
    public var entries: [Entry] { self.lines.secret.compactMap(\.entry).filter { !Self.isForNames($0) } }

    /// The key that hashes keys and tags; `nil` before the first promotion.
    var keyForNames: EncryptionKey? { self.lines.secret.compactMap(\.entry).first(where: Self.isForNames)?.key }

    private static func isForNames(_ entry: Entry) -> Bool {
        entry.key.id == NameSecret.keyID && entry.role != .primary
    }

    /// Adds a key: the first one of a file as the primary key, others for a later promotion.
    ///
    /// - Parameters:
    ///   - key: The key, such as ``EncryptionKey/random(for:)``.
    ///   - now: The current time.
    /// - Returns: The file with the key.
    /// - Throws: ``KeyRingError`` if the file has a key with the same id or secret.
    public func adding(_ key: EncryptionKey, at now: Date) throws(KeyRingError) -> KeyFile {
        let entries = self.entries
        if let problem = key.conflict(with: entries.map(\.key)) { throw self.failure(problem) }
        var lines = self.lines.secret
        // The text after the last line break is empty.
        let end = lines.last?.text.isEmpty == true ? lines.removeLast() : nil
        lines.append(KeyLine(Entry(key: key, role: entries.isEmpty ? .primary : .next, since: now)))
        if lines.count == 1 { lines = Self.heading.map(KeyLine.init(comment:)) + lines }
        return self.replacing(lines + [end ?? KeyLine(comment: "")])
    }

    /// Makes a key the primary one, and the former primary key a previous one.
    ///
    /// - Parameters:
    ///   - id: The id of the key.
    ///   - now: The current time.
    ///   - time: How long it takes until all processes have a new file. A key that was added later is refused.
    /// - Returns: The file with the new roles.
    /// - Throws: ``KeyRingError`` if the file does not have the key, or not for long enough.
    public func promoting(
        _ id: UInt32,
        at now: Date,
        afterDistribution time: Duration
    ) throws(KeyRingError) -> KeyFile {
        let entry = try self.entry(id)
        let name = SealedValue.text(ofKeyID: id)
        guard entry.role != .primary else { throw self.failure("the key \(name) is the primary key already") }
        if entry.role == .next, let end = try self.end(of: time, since: entry, now: now) {
            throw self.failure("some processes may not have the key \(name) yet; promote it after \(end)")
        }
        return self.replacing(
            try self.linesKeepingNames().map { line in
                if line.entry?.key.id == id { return line.changing(to: .primary, at: now) }
                return line.entry?.role == .primary ? line.changing(to: .previous, at: now) : line
            }
        )
    }

    /// Returns the lines with one for the secret that hashes keys and tags now, before those of the keys.
    private func linesKeepingNames() throws(KeyRingError) -> [KeyLine] {
        var lines = self.lines.secret
        guard self.keyForNames == nil, let primary = self.entries.first(where: { $0.role == .primary }) else {
            return lines
        }
        let entry = Entry(key: try NameSecret(of: primary.key).key(), role: .previous, since: nil)
        let line = KeyLine(entry, comment: "# keep this line: it hashes keys and tags")
        lines.insert(line, at: lines.firstIndex { $0.entry != nil } ?? 0)
        return lines
    }

    /// Removes a key that is not needed any more.
    ///
    /// - Parameters:
    ///   - id: The id of the key.
    ///   - now: The current time.
    ///   - time: The longest lifetime of cached values, and the time until all processes have a new file. A previous
    ///     key that was the primary one within this time is refused.
    /// - Returns: The file without the key.
    /// - Throws: ``KeyRingError`` if the file does not have the key, or the key is still needed.
    public func retiring(_ id: UInt32, at now: Date, afterLifetime time: Duration) throws(KeyRingError) -> KeyFile {
        let entry = try self.entry(id)
        let name = SealedValue.text(ofKeyID: id)
        guard entry.role != .primary else {
            throw self.failure("the key \(name) encrypts new values and cannot be removed; promote another key first")
        }
        if entry.role == .previous, let end = try self.end(of: time, since: entry, now: now) {
            throw self.failure("cached values may still need the key \(name); remove it after \(end)")
        }
        return self.replacing(self.lines.secret.filter { $0.entry?.key.id != id })
    }

    /// Creates an error about this file.
    func failure(_ message: String) -> KeyRingError { KeyRingError(message, source: self.source) }

    private func replacing(_ lines: [KeyLine]) -> KeyFile {
        KeyFile(lines: lines, newline: self.newline, source: self.source)
    }

    private func entry(_ id: UInt32) throws(KeyRingError) -> Entry {
        let entries = self.entries
        if let entry = entries.first(where: { $0.key.id == id }) { return entry }
        let ids = entries.map { SealedValue.text(ofKeyID: $0.key.id) }.joined(separator: ", ")
        throw self.failure("there is no key \(SealedValue.text(ofKeyID: id)), only: \(ids.isEmpty ? "none" : ids)")
    }

    /// The end of a time that began with the role of a key; `nil` if it has passed.
    private func end(of time: Duration, since entry: Entry, now: Date) throws(KeyRingError) -> String? {
        guard time > .zero else { return nil }
        guard let since = entry.since else {
            throw self.failure(
                "the line of the key \(SealedValue.text(ofKeyID: entry.key.id)) does not say since when it is "
                    + "\(entry.role.rawValue); write the time after the role, such as \(now.formatted(.iso8601))"
            )
        }
        let end = since.addingTimeInterval(time / .seconds(1))
        return end > now ? end.formatted(.iso8601) : nil
    }
}
#endif
