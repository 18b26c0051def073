// SPDX-License-Identifier: Apache-2.0

import CZooKeeper
import HoldfastCore

/// A result code of the client library, or a code below -1000 that this module defines.
///
/// Codes that the library's header does not define are kept as they are. Messages show their number, and the call fails
/// as with any other refusal.
struct ServerCode: RawRepresentable, Sendable, Hashable {
    let rawValue: Int32

    static let ok = ServerCode(rawValue: 0)
    static let noNode = ServerCode(rawValue: -101)
    static let noPermission = ServerCode(rawValue: -102)
    static let badVersion = ServerCode(rawValue: -103)
    static let noChildrenForEphemerals = ServerCode(rawValue: -108)
    static let nodeExists = ServerCode(rawValue: -110)
    static let notEmpty = ServerCode(rawValue: -111)
    static let sessionExpired = ServerCode(rawValue: -112)
    static let invalidACL = ServerCode(rawValue: -114)
    static let authenticationFailed = ServerCode(rawValue: -115)
    /// The session has moved to another server, but the call went to the previous one.
    static let sessionMoved = ServerCode(rawValue: -118)
    /// The server is cut off from the others, and answers only reads.
    static let readOnly = ServerCode(rawValue: -119)
    static let quotaExceeded = ServerCode(rawValue: -125)
    static let throttled = ServerCode(rawValue: -127)
    static let connectionLoss = ServerCode(rawValue: -4)
    static let unimplemented = ServerCode(rawValue: -6)
    static let operationTimeout = ServerCode(rawValue: -7)
    static let invalidState = ServerCode(rawValue: -9)
    static let closing = ServerCode(rawValue: -116)
    /// This module's code for a call without a reply before its deadline, which can still take effect.
    static let late = ServerCode(rawValue: -1001)
    /// This module's code for a call that was not sent because there is no connection.
    static let notConnected = ServerCode(rawValue: -1002)
    /// This module's code for a call that was not sent because too many calls are pending.
    static let tooManyCalls = ServerCode(rawValue: -1003)

    /// Whether the header of the client library defines the code.
    var isKnown: Bool {
        switch self.rawValue {
        case -9...0, -15 ... -13, -103 ... -100, -108, -124 ... -110, -127: true
        default: false
        }
    }

    /// Whether the code is the reply of a server that has processed the call.
    var isAnswer: Bool { self == .ok || (-111 ... -101).contains(self.rawValue) }

    /// Whether the call certainly had no effect.
    ///
    /// The effect is unknown if there was no reply, if the connection was lost or the session ended during the call,
    /// and for unknown codes.
    var hadNoEffect: Bool {
        switch self {
        case .notConnected, .tooManyCalls, .noPermission, .noNode, .nodeExists, .notEmpty, .badVersion, .invalidACL,
            .noChildrenForEphemerals, .authenticationFailed, .throttled, .unimplemented:
            true
        default: false
        }
    }

    /// Whether the same call can succeed later.
    var isTransient: Bool {
        switch self {
        case .connectionLoss, .operationTimeout, .late, .notConnected, .invalidState, .sessionExpired, .closing,
            .throttled, .sessionMoved, .tooManyCalls:
            true
        default: false
        }
    }

    /// The name for messages.
    var name: String {
        switch self {
        case .late: "no answer in time"
        case .notConnected: "no connection"
        case .tooManyCalls: "too many unanswered calls"
        case .quotaExceeded: "the quota of the path is used up; see listquota and setquota in ZooKeeper's shell"
        case .operationTimeout: "the server stopped responding"
        default: unsafe zerror(self.rawValue).map { unsafe String(cString: $0) } ?? "code \(self.rawValue)"
        }
    }

    /// Returns the error for a failed call.
    ///
    /// - Parameters:
    ///   - what: The attempted operation for the message, as in `create a node below /locks/x`.
    ///   - address: The servers, without secrets.
    /// - Returns: An error that tells whether to try again.
    func error(to what: String, at address: String) -> LockError {
        switch self {
        case .noPermission, .invalidACL:
            LockError(
                .storeRefused,
                "ZooKeeper at \(address) does not permit to \(what); give the store's URL a user that may, as in "
                    + "zookeeper://user:password@host, or a path of its own"
            )
        case .authenticationFailed:
            LockError(.storeRefused, "ZooKeeper at \(address) refused the user of the store's URL")
        default:
            self.isTransient
                ? LockError(.storeUnavailable, "could not \(what) in ZooKeeper at \(address): \(self.name)")
                : LockError(.storeRefused, "ZooKeeper at \(address) refused to \(what): \(self.name)")
                    .passing(if: self == .readOnly || self == .quotaExceeded)
        }
    }
}

extension NodeStat {
    /// Copies the library's metadata of a node.
    init(_ stat: Stat) {
        self.init(
            created: stat.czxid,
            modified: stat.mzxid,
            createdAt: stat.ctime,
            session: stat.ephemeralOwner,
            version: stat.version,
            children: stat.numChildren,
            modifiedAt: stat.mtime
        )
    }
}
