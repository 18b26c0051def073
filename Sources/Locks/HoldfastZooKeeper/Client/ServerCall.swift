// SPDX-License-Identifier: Apache-2.0

/// A call to the servers.
enum ServerCall: Sendable {
    /// The type of a new node.
    enum NodeKind: Sendable {
        case persistent
        case container
        case ephemeral
        case ephemeralSequential
    }

    case create(path: String, data: [UInt8], kind: NodeKind)
    /// Lists the names of a node's children.
    case children(of: String)
    /// Reads a node, and sets a watch for its next change if the node exists.
    case read(path: String, watch: UInt? = nil)
    /// Writes the data of a node if it has the given version; -1 stands for any version.
    case write(path: String, data: [UInt8], version: Int32)
    case delete(path: String)
    /// Deletes a node, if its data has the given version, and creates another one in one transaction.
    case replace(path: String, version: Int32, by: String, data: [UInt8])
    /// Writes a persistent node if another one exists, in one transaction; without a version, it creates the node.
    case guarded(path: String, data: [UInt8], version: Int32?, by: String)
    /// Commits a transaction that only checks whether a node exists; a majority has answered, whatever the result.
    case check(path: String)
    /// Synchronizes the session's server with the leader.
    ///
    /// After the reply, the server knows all earlier changes, and the session was alive at the leader.
    case sync(path: String)
    /// Performs a read after a `sync`, so that the reply includes all changes that the leader has received before.
    ///
    /// These include changes that were proposed but not committed yet, such as a create whose reply was lost with
    /// another connection.
    indirect case current(ServerCall)

    /// How far the call travels.
    var reach: CallReach {
        switch self {
        case .children, .read: .server
        case .sync, .current: .leader
        case .create, .write, .delete: .majorityIfApplied
        case .replace, .guarded, .check: .majority
        }
    }

    /// The path of the node that the call concerns.
    var path: String {
        switch self {
        case .create(let path, _, _), .children(let path), .read(let path, _), .write(let path, _, _),
            .delete(let path), .replace(let path, _, _, _), .guarded(let path, _, _, _), .check(let path),
            .sync(let path):
            path
        case .current(let call): call.path
        }
    }

    /// Whether the call starts a new request, which can be refused before anything is sent.
    var isNew: Bool { if case .create = self { true } else { false } }

    /// Whether the call changes nothing and sets no watch, so that it can be sent again.
    var isRepeatable: Bool {
        switch self {
        case .children, .read(_, watch: nil), .check, .sync: true
        case .current(let call): call.isRepeatable
        case .create, .read, .write, .delete, .replace, .guarded: false
        }
    }
}

/// How far a call travels, which decides what its reply proves about the session; see ``LeaderContact``.
enum CallReach: Sendable {
    /// Any server can reply, even one that is cut off from the others and does not know that the session has ended.
    case server
    /// The leader replies by itself, even after the others have replaced it.
    case leader
    /// A single change, which a server can refuse by itself (`enableEagerACLCheck`).
    case majorityIfApplied
    /// A transaction, which is logged even if it fails.
    case majority

    /// Returns whether a majority has committed a call that a server has answered with a code.
    func isCommitted(_ code: ServerCode) -> Bool { self == .majority || self == .majorityIfApplied && code == .ok }
}

/// A new node in the queue of a lock.
struct QueueNode: Sendable {
    /// The path of the node without the sequence number, which the server appends.
    let path: String
    let data: [UInt8]
    /// The path of the lock's node.
    let parent: String
}

/// The result of a call.
struct CallReply: Sendable {
    var code: ServerCode
    /// The path of the new node.
    var path = ""
    var stat: NodeStat?
    var data: [UInt8] = []
    var children: [String] = []
}

/// The metadata of a node.
struct NodeStat: Sendable, Hashable {
    /// The ID of the transaction that created the node, which can serve as a fencing token.
    var created: Int64
    /// The ID of the transaction that last changed the node's data.
    var modified: Int64
    /// The creation time by the server's wall clock, in milliseconds since 1970; only for information.
    var createdAt: Int64
    /// The ID of the session that owns the node, or 0.
    ///
    /// It is a credential and must not appear in output.
    var session: Int64
    /// The version of the node's data.
    var version: Int32
    /// The number of children.
    var children: Int32
    /// The time of the last change by the server's wall clock, in milliseconds since 1970.
    var modifiedAt: Int64 = 0
}
