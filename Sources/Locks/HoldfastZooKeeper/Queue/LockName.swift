// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// The name of a node in the queue of a lock.
///
/// The type is a pure value without side effects. Other libraries read only the end of a name, which is a marker and
/// ten digits. The modes and standings of Holdfast are words before that, which other libraries skip:
///
/// | layout | exclusive | shared | update | permit of 3 |
/// |---|---|---|---|---|
/// | curator | `_c_GUID-lock-N` | `_c_GUID-shared-lock-N` | `_c_GUID-update-lock-N` | `_c_GUID-permit3-lock-N` |
/// | curator-rw | `_c_GUID-__WRIT__N` | `_c_GUID-__READ__N` | | |
/// | kazoo | `GUID__lock__N` | `GUID__rlock__N` | | |
///
/// The formats are those of Curator's `LockInternals`, `StandardLockInternalsDriver`, `InterProcessReadWriteLock` and
/// `ProtectedUtils`, and of kazoo's `recipe/lock.py`. Go's `zk/lock.go` uses Curator's names, but with a GUID without
/// dashes.
package struct LockName: Sendable, Hashable {
    /// The state of a node's request, as far as its name tells.
    package enum Standing: Sendable, Hashable {
        /// The request joined the queue. It holds the lock when all requests before it do and its mode is compatible.
        case queued
        /// The request holds the lock. The node has replaced an earlier node of the same holder.
        case held
        /// The holder waits for an upgrade to exclusive mode.
        ///
        /// Until no other request holds the lock, it holds the lock in the mode that the name contains. No request
        /// behind it is granted.
        case upgrade
    }

    /// The kind of a child of a lock's node.
    package enum Child: Sendable, Hashable {
        case contender(LockName)
        /// A node of a lock with another layout.
        case stranger
        /// A node that does not belong to a lock.
        case junk
    }

    /// The complete name.
    package var text: String
    /// The GUID by which the creator of the node can find it again.
    package var guid: String
    /// The requested or held mode.
    package var mode: LockMode
    /// The state of the request.
    package var standing: Standing
    /// The sequence number from the server, which continues with negative numbers after 2,147,483,647.
    package var sequence: Int32

    /// Returns whether this node was created before another one.
    ///
    /// The comparison uses serial number arithmetic (RFC 1982). It is correct if fewer than 2^31 nodes were created in
    /// between.
    package func isBefore(_ other: LockName) -> Bool { self.sequence &- other.sequence < 0 }

    // MARK: - Writing

    /// Returns the name of a new node without the sequence number, which the server appends.
    package static func prefix(
        guid: String,
        mode: LockMode,
        standing: Standing = .queued,
        layout: ZooKeeperConfiguration.Layout
    ) -> String {
        switch layout {
        case .curator:
            mode == .exclusive && standing == .queued
                ? "_c_" + guid + "-lock-" : "_c_\(guid)\(Self.words(mode: mode, standing: standing))-lock-"
        case .curatorReadWrite: "_c_\(guid)-\(mode == .exclusive ? "__WRIT__" : "__READ__")"
        case .kazoo: "\(guid)\(mode == .exclusive ? "__lock__" : "__rlock__")"
        }
    }

    /// Creates the name of a node that replaces another one and takes over its sequence number.
    package init(
        guid: String,
        mode: LockMode,
        standing: Standing,
        sequence: Int32,
        layout: ZooKeeperConfiguration.Layout
    ) {
        self.text =
            Self.prefix(guid: guid, mode: mode, standing: standing, layout: layout) + Self.digits(sequence)
        self.guid = guid
        self.mode = mode
        self.standing = layout == .curator ? standing : .queued
        self.sequence = sequence
    }

    private init(reading text: String, guid: ArraySlice<UInt8>, mode: LockMode, standing: Standing, sequence: Int32) {
        self.text = text
        self.guid = String(decoding: guid, as: UTF8.self)
        self.mode = mode
        self.standing = standing
        self.sequence = sequence
    }

    /// Returns a GUID in the format of a layout's library.
    ///
    /// It consists of the request's reference, 64 random bits and a serial number.
    package static func guid(
        for id: RequestID,
        random: UInt64,
        serial: UInt32,
        layout: ZooKeeperConfiguration.Layout
    ) -> String {
        let (high, low) = ((id.high >> 32) << 32 | random >> 32, random << 32 | UInt64(serial))
        let hasDashes = layout != .kazoo
        return unsafe String(unsafeUninitializedCapacity: 36) { buffer in
            var count = 0
            for index in 0..<32 {
                if hasDashes, index == 8 || index == 12 || index == 16 || index == 20 {
                    unsafe buffer[count] = UInt8(ascii: "-")
                    count += 1
                }
                let nibble = UInt8(truncatingIfNeeded: (index < 16 ? high : low) >> UInt64(60 - 4 * (index % 16))) & 0xF
                unsafe buffer[count] = nibble < 10 ? UInt8(ascii: "0") + nibble : UInt8(ascii: "a") + nibble - 10
                count += 1
            }
            return count
        }
    }

    private static func words(mode: LockMode, standing: Standing) -> String {
        let word =
            switch mode {
            case .exclusive: standing == .queued ? "" : "-exclusive"
            case .shared: "-shared"
            case .update: "-update"
            case .permit(of: let count): "-permit\(count)"
            }
        return switch standing {
        case .queued: word
        case .held: word + "-held"
        case .upgrade: word + "-upgrade"
        }
    }

    /// Returns the number in the format of the servers, which is Java's `%010d`.
    private static func digits(_ sequence: Int32) -> String {
        let magnitude = String(sequence.magnitude)
        let width = sequence < 0 ? 9 : 10
        return (sequence < 0 ? "-" : "") + String(repeating: "0", count: max(0, width - magnitude.utf8.count))
            + magnitude
    }
}

// MARK: - Reading

extension LockName {
    private static let curatorMarker = Array("-lock-".utf8)
    private static let readMarker = Array("__READ__".utf8)
    private static let writeMarker = Array("__WRIT__".utf8)
    private static let kazooMarker = Array("__lock__".utf8)
    private static let kazooReadMarker = Array("__rlock__".utf8)

    /// Parses the name of a child.
    package static func read(_ text: String, as layout: ZooKeeperConfiguration.Layout) -> Child {
        let bytes = Array(text.utf8)
        guard let (sequence, end) = Self.number(at: bytes) else { return .junk }
        let body = bytes[..<end]
        let isCurators = body.starts(with: "_c_".utf8)
        if isCurators, body.ends(with: Self.curatorMarker) {
            guard layout == .curator else { return .stranger }
            let name = body.dropFirst(3).dropLast(Self.curatorMarker.count)
            return .contender(Self.curatorName(text, name: name, sequence: sequence))
        }
        if isCurators, body.ends(with: Self.readMarker) || body.ends(with: Self.writeMarker) {
            guard layout == .curatorReadWrite else { return .stranger }
            let mode: LockMode = body.ends(with: Self.readMarker) ? .shared : .exclusive
            let guid = body.dropFirst(3).dropLast(Self.readMarker.count + 1)
            return .contender(
                LockName(reading: text, guid: guid, mode: mode, standing: .queued, sequence: sequence)
            )
        }
        if body.ends(with: Self.kazooMarker) || body.ends(with: Self.kazooReadMarker) {
            guard layout == .kazoo else { return .stranger }
            let isReader = body.ends(with: Self.kazooReadMarker)
            let guid = body.dropLast((isReader ? Self.kazooReadMarker : Self.kazooMarker).count)
            let mode: LockMode = isReader ? .shared : .exclusive
            return .contender(
                LockName(reading: text, guid: guid, mode: mode, standing: .queued, sequence: sequence)
            )
        }
        // Names of other lock libraries: madelson's `lock-N`, and `x-SESSION-N` of the recipe in ZooKeeper's
        // distribution.
        let isOther = body.elementsEqual("lock-".utf8) || (body.starts(with: "x-".utf8) && body.count == 19)
        return isOther ? .stranger : .junk
    }

    private static let heldWord = Array("-held".utf8)
    private static let upgradeWord = Array("-upgrade".utf8)
    private static let sharedWord = Array("-shared".utf8)
    private static let updateWord = Array("-update".utf8)
    private static let exclusiveWord = Array("-exclusive".utf8)
    private static let permitWord = Array("-permit".utf8)

    /// Returns whether a string is only a GUID with dashes, judged by its length and its end.
    private static func isGUID(_ text: ArraySlice<UInt8>) -> Bool {
        guard text.count == 36, text[text.endIndex - 13] == UInt8(ascii: "-") else { return false }
        return text.suffix(12).allSatisfy { (0x30...0x39).contains($0) || (0x61...0x66).contains($0) }
    }

    /// Parses a name of the layout `curator`.
    ///
    /// The name of a plain lock has only a GUID. Other names have words for the mode and the standing after it.
    private static func curatorName(_ text: String, name: ArraySlice<UInt8>, sequence: Int32) -> LockName {
        let plain = LockName(reading: text, guid: name, mode: .exclusive, standing: .queued, sequence: sequence)
        // This is the usual case.
        if Self.isGUID(name) { return plain }
        var rest = name
        var standing = Standing.queued
        if rest.drop(word: Self.heldWord) { standing = .held }
        if rest.drop(word: Self.upgradeWord) { standing = .upgrade }
        // A name with unknown words counts as an exclusive lock.
        guard let mode = Self.dropMode(from: &rest) else { return plain }
        return LockName(reading: text, guid: rest, mode: mode, standing: standing, sequence: sequence)
    }

    /// Removes the word for a mode from the end and returns the mode.
    private static func dropMode(from rest: inout ArraySlice<UInt8>) -> LockMode? {
        if rest.drop(word: Self.sharedWord) { return .shared }
        if rest.drop(word: Self.updateWord) { return .update }
        if rest.drop(word: Self.exclusiveWord) { return .exclusive }
        let digits = rest.reversed().prefix { (0x30...0x39).contains($0) }.count
        var head = rest.dropLast(digits)
        guard digits > 0, head.drop(word: Self.permitWord),
            let count = Int(String(decoding: rest.suffix(digits), as: UTF8.self))
        else { return nil }
        rest = head
        return .permit(of: max(1, count))
    }

    /// Returns the number at the end of a name and its start index.
    ///
    /// The number has ten characters, or eleven if it is -1,000,000,000 or less.
    private static func number(at bytes: [UInt8]) -> (Int32, Int)? {
        var start = bytes.count
        while start > 0, bytes.count - start < 10, (0x30...0x39).contains(bytes[start - 1]) { start -= 1 }
        let digits = bytes.count - start
        var isNegative = false
        if start > 0, bytes[start - 1] == UInt8(ascii: "-"), digits >= 9 {
            // In `lock-0000000001` the hyphen belongs to the marker. In `lock--000000001` the second hyphen is a minus
            // sign.
            isNegative = digits == 9 || (start > 1 && [0x2D, 0x5F].contains(bytes[start - 2]))
        }
        guard isNegative ? digits >= 9 : digits == 10 else { return nil }
        var value: Int64 = 0
        for byte in bytes[start...] { value = value * 10 + Int64(byte - 0x30) }
        guard let sequence = Int32(exactly: isNegative ? -value : value) else { return nil }
        return (sequence, isNegative ? start - 1 : start)
    }
}

extension ArraySlice<UInt8> {
    fileprivate func ends(with marker: [UInt8]) -> Bool {
        self.count >= marker.count && self.suffix(marker.count).elementsEqual(marker)
    }

    /// Removes a word from the end, and returns whether it was there.
    fileprivate mutating func drop(word: [UInt8]) -> Bool {
        guard self.ends(with: word) else { return false }
        self.removeLast(word.count)
        return true
    }
}
