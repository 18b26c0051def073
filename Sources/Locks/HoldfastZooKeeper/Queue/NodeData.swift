// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem
import Synchronization

/// The data of Holdfast's nodes, which is a JSON object in UTF-8.
///
/// ```
/// {"holdfast":1,"id":"<instance>-<serial>","host":…,"pid":…,"started":…,"program":…,"label":…,"session":…,
///  "holding":[…],"token":…,"revoke":true,"held":…,"waited":…,"waiters":…}
/// ```
///
/// All fields from `label` on are optional. The data is used for status output and to find deadlocks, and never decides
/// who holds a lock. The nodes of other libraries can contain any data.
struct NodeData: Sendable, Hashable, Decodable {
    /// The owner of the request, or `nil` for a node of another library.
    var owner: OwnerID?
    /// The timeout of the owner's session in milliseconds.
    var session: Int64?
    /// The references of the grants that the owner holds while it waits.
    var holding: [String]
    /// The fencing token, if it is not the ID of the transaction that created the node.
    var token: UInt64?
    /// Whether the holder is asked to release the lock.
    var revoke: Bool
    /// How long the lock had been held when the node was created, in milliseconds.
    ///
    /// A negative value is the time for which the request waited after the creation of the node. The field is written
    /// only for grants that are held for a while, because other processes otherwise know only the age of the node.
    var held: Int64?
    /// How long the request had waited in its process when the node was created, in milliseconds.
    var waited: UInt32?
    /// How many requests wait in the owner's process.
    var waiters: Int?
    /// The beginning of the data of another library's node, if it is text.
    var note: String?

    /// The data with which Curator's `Revoker` asks a holder to release the lock.
    static let curatorsRevocation = Array("__REVOKE__".utf8)
    /// The maximum size of an object to parse, in bytes.
    private static let maximumLength = 64 * 1024
    /// The maximum number of characters in a note, which is enough for an address or a name.
    private static let maximumNote = 64

    private enum CodingKeys: String, CodingKey {
        case session
        case holding
        case token
        case revoke
        case held
        case waited
        case waiters
        case holdfast
    }

    /// Decodes the object; throws if it has no owner, because it is then not one of Holdfast's.
    init(from decoder: any Decoder) throws {
        let container = try decoder.container(keyedBy: CodingKeys.self)
        _ = try container.decode(Int.self, forKey: .holdfast)
        self.owner = try OwnerID(from: decoder)
        // Nodes can contain any value, so it is limited to a day, which is longer than any session.
        self.session = try container.decodeIfPresent(Int64.self, forKey: .session).map { min(max($0, 0), 86_400_000) }
        self.holding = try container.decodeIfPresent([String].self, forKey: .holding) ?? []
        self.token = try container.decodeIfPresent(UInt64.self, forKey: .token)
        self.revoke = try container.decodeIfPresent(Bool.self, forKey: .revoke) ?? false
        self.held = try container.decodeIfPresent(Int64.self, forKey: .held)
        self.waited = try container.decodeIfPresent(UInt32.self, forKey: .waited)
        self.waiters = try container.decodeIfPresent(Int.self, forKey: .waiters)
    }

    /// Creates the data of a node.
    init(
        owner: OwnerID?,
        session: Duration? = nil,
        holding: [String] = [],
        token: UInt64? = nil,
        revoke: Bool = false,
        held: Duration? = nil
    ) {
        self.owner = owner
        self.session = session?.millisecondsRoundedUp
        self.holding = Array(holding.prefix(Limits.maximumHolding))
        self.token = token
        self.revoke = revoke
        self.held = held?.millisecondsRoundedUp
    }

    /// Parses the data of any node.
    ///
    /// - Returns: The data, without an owner if the node belongs to another library.
    static func read(_ bytes: [UInt8]) -> NodeData {
        // This quick check is sufficient for the nodes of Curator, which contain an address, and of kazoo.
        guard bytes.first == UInt8(ascii: "{"), bytes.count <= Self.maximumLength else { return Self.foreign(bytes) }
        return (try? JSONDecoder().decode(NodeData.self, from: Data(bytes))) ?? Self.foreign(bytes)
    }

    private static func foreign(_ bytes: [UInt8]) -> NodeData {
        var data = NodeData(owner: nil, revoke: bytes == Self.curatorsRevocation)
        guard !data.revoke, !bytes.isEmpty else { return data }
        // The last character can be incomplete after the data is cut. Data that is not text is left out.
        let start = bytes.prefix(4 * Self.maximumNote)
        let whole = (0..<4).lazy.compactMap { String(validating: start.dropLast($0), as: UTF8.self) }.first
        data.note = whole.map { String($0.prefix(Self.maximumNote)) }
        return data
    }

    /// Returns whether the data of any node asks its holder to release the lock.
    static func requestsRevocation(_ bytes: [UInt8]) -> Bool {
        if bytes == Self.curatorsRevocation { return true }
        // The object is parsed only if it contains the word, which is rare.
        return Self.contains(Self.revokeWord, in: bytes) && Self.read(bytes).revoke
    }

    private static let revokeWord = Array("revoke".utf8)

    private static func contains(_ word: [UInt8], in bytes: [UInt8]) -> Bool {
        guard bytes.count >= word.count else { return false }
        return (0...bytes.count - word.count).contains { start in
            bytes[start] == word[0] && word.indices.allSatisfy { bytes[start + $0] == word[$0] }
        }
    }

    /// Encodes the object.
    func bytes(with cache: OwnerCache) -> [UInt8] {
        guard let owner = self.owner else { return [] }
        let start = cache.start(of: owner.process)
        var bytes: [UInt8] = []
        bytes.reserveCapacity(start.count + 128)
        bytes += start
        bytes += ",\"id\":\"".utf8
        bytes += owner.id.utf8
        bytes += "\"".utf8
        if let label = owner.label { bytes += ",\"label\":\(Self.escaper.quoted(label))".utf8 }
        if let session = self.session { bytes += ",\"session\":\(session)".utf8 }
        if !self.holding.isEmpty {
            bytes += ",\"holding\":[\(self.holding.map(Self.escaper.quoted).joined(separator: ","))]".utf8
        }
        if let token = self.token { bytes += ",\"token\":\(token)".utf8 }
        if self.revoke { bytes += ",\"revoke\":true".utf8 }
        if let held = self.held { bytes += ",\"held\":\(held)".utf8 }
        if let waited = self.waited { bytes += ",\"waited\":\(waited)".utf8 }
        if let waiters = self.waiters { bytes += ",\"waiters\":\(waiters)".utf8 }
        bytes.append(UInt8(ascii: "}"))
        return bytes
    }

    fileprivate static let escaper = JSONEscaper(isUppercase: true)
}

/// A cache for the beginning of the data, which is the same for all nodes of a process.
final class OwnerCache: Sendable {
    private let last = Mutex<(instance: UInt64, start: [UInt8])?>(nil)

    /// Returns the beginning of the object for a process.
    func start(of process: ProcessIdentity) -> [UInt8] {
        self.last.withLock { last in
            if let last, last.instance == process.instance { return last.start }
            let text =
                "{\"holdfast\":1,\"host\":\(NodeData.escaper.quoted(process.host)),\"pid\":\(process.pid)"
                + ",\"started\":\(process.started),\"program\":\(NodeData.escaper.quoted(process.program))"
            let start = Array(text.utf8)
            last = (process.instance, start)
            return start
        }
    }
}
