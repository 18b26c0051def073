// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// Estimates the traffic of the C client, which owns the socket, from the layout of ZooKeeper's messages.
///
/// The handshake, pings and the events of watches are missing.
enum Traffic {
    /// The length, number and type of a request.
    private static let requestHeader = 12
    /// The length, number, transaction and code of a reply.
    private static let replyHeader = 20
    /// The type and code before each change of a transaction, and after the last one.
    private static let changeHeader = 9
    /// The access list and the flags of a new node.
    private static let nodeSettings = 31
    private static let stat = 68

    /// Counts a call.
    static func sent(_ call: ServerCall) {
        NetworkMeter.zookeeper.sent(bytes: Self.requestHeader + Self.size(of: call))
    }

    /// Counts a change that is sent alone.
    static func sent(_ change: Outbox.Change) {
        NetworkMeter.zookeeper.sent(bytes: Self.requestHeader + Self.size(of: change))
    }

    /// Counts a transaction.
    static func sent(together changes: [Outbox.Change]) {
        NetworkMeter.zookeeper.sent(
            bytes: changes.reduce(Self.requestHeader + Self.changeHeader) { $0 + Self.changeHeader + Self.size(of: $1) }
        )
    }

    /// Counts a reply, unless the client library made it up.
    static func received(_ reply: CallReply) {
        guard reply.code.isAnswer else { return }
        NetworkMeter.zookeeper.answered(commands: 1)
        NetworkMeter.zookeeper.received(bytes: Self.size(of: reply))
    }

    private static func size(of call: ServerCall) -> Int {
        let path = 4 + call.path.utf8.count
        switch call {
        case .create(_, let data, _): return path + 4 + data.count + Self.nodeSettings
        case .children, .read: return path + 1
        case .write(_, let data, _): return path + 8 + data.count
        case .delete: return path + 4
        case .replace(_, _, let new, let data):
            return 3 * Self.changeHeader + path + 4 + Self.size(of: .create(path: new, data: data, kind: .ephemeral))
        case .guarded(_, let data, _, let other):
            return 3 * Self.changeHeader + path + 8 + data.count + Self.size(of: .delete(path: other))
        case .check: return 2 * Self.changeHeader + path + 4
        case .sync, .current: return path
        }
    }

    /// The size of a change, with the request for the list that follows a new node.
    private static func size(of change: Outbox.Change) -> Int {
        guard case .create(let data, let parent, _) = change.kind else {
            return Self.size(of: .delete(path: change.path))
        }
        return Self.size(of: .create(path: change.path, data: data, kind: .ephemeralSequential)) + Self.requestHeader
            + Self.size(of: .children(of: parent))
    }

    private static func size(of reply: CallReply) -> Int {
        let content = reply.children.reduce(reply.path.utf8.count + reply.data.count) { $0 + 4 + $1.utf8.count }
        return Self.replyHeader + (reply.stat == nil ? 0 : Self.stat + 4) + content
    }
}
