// SPDX-License-Identifier: Apache-2.0

import HoldfastAccess
import HoldfastAudit
import HoldfastCore

/// Who sent a request, as far as the server knows.
struct Caller: Sendable {
    /// The name of the client, and what it may do.
    var client: AccessClient
    /// Its address, or an empty string.
    let address: String
    /// The name of its program.
    let program: String
    /// Checks the credential of the request again, and returns `nil` if it is not accepted any more.
    var authenticate: (@Sendable () -> AccessClient?)?
    /// Whether the request has passed no ``AccessControl``.
    var isUnchecked = false

    /// The caller of the present request.
    ///
    /// Without ``AccessControl``, it may only see names, and ``DefaultAccess`` admits only this machine.
    @TaskLocal static var current = Caller(
        client: AccessClient(name: "anonymous", rules: [AccessRule(.viewer)]),
        address: "",
        program: "http",
        isUnchecked: true
    )

    /// The caller in the audit log.
    var actor: AuditActor {
        let roles = Set(self.client.rules.map(\.role.rawValue)).sorted().joined(separator: " ")
        return AuditActor(name: self.client.name, role: roles, address: self.address.isEmpty ? nil : self.address)
    }

    /// The caller with the rules that it has now.
    ///
    /// Whatever outlasts its request, such as a stream or a wait, calls this before each step.
    ///
    /// - Throws: ``Problem`` with status 401 if the access has ended.
    func reauthenticated() throws(Problem) -> Caller {
        guard let authenticate else { return self }
        guard let client = authenticate(), client.name == self.client.name else {
            throw Problem(401, code: "unauthorized", detail: "the access of \(self.client.name) has ended")
        }
        var caller = self
        caller.client = client
        return caller
    }

    /// Checks that the caller may do something with a lock.
    ///
    /// - Throws: ``Problem`` with status 403.
    func require(_ permission: AccessPermission, on lock: Resource) throws(Problem) {
        guard !self.client.allows(permission, lock: lock) else { return }
        throw Problem(
            403,
            code: "forbidden",
            detail: "\(self.client.name) may not \(permission.rawValue) '\(lock.name)'"
        )
    }

    /// Checks that the caller may do something with a cache, whether it exists or not.
    ///
    /// - Throws: ``Problem`` with status 403.
    func require(_ permission: AccessPermission, onCache cache: String) throws(Problem) {
        guard !self.client.allows(permission, cache: cache) else { return }
        let advice = permission == .seeValues ? "; that needs a token with the role reader or administrator" : ""
        throw Problem(
            403,
            code: "forbidden",
            detail: "\(self.client.name) may not \(permission.rawValue) in the cache '\(cache)'\(advice)"
        )
    }

    /// Checks that the caller may still take a lock, with the rules that it has now.
    ///
    /// - Throws: ``Problem`` with status 401 or 403.
    func requireLastingAccess(to lock: Resource) throws(Problem) { try self.reauthenticated().require(.lock, on: lock) }

    /// Checks that the caller may do something with at least one name.
    ///
    /// - Throws: ``Problem`` with status 403.
    func requireSome(_ permission: AccessPermission) throws(Problem) {
        guard !self.client.allowsSome(permission) else { return }
        throw Problem(403, code: "forbidden", detail: "\(self.client.name) may not \(permission.rawValue)")
    }

    /// The id by which the store knows a request of this caller.
    ///
    /// It depends on the name of the client, so that nobody can use an id that another client has chosen badly. It is also
    /// random enough for hash tables, whatever clients send.
    func storeID(of id: RequestID) -> RequestID {
        let hash = ClientToken.hash(of: "\(self.client.name)\n\(id.secret)")
        return RequestID(high: Self.number(hash[0..<8]), low: Self.number(hash[8..<16]))
    }

    /// The owner of a request, as other users of the store see it.
    ///
    /// - Parameters:
    ///   - id: The request.
    ///   - name: What the client calls the worker that makes the request. All requests of one worker have the same owner,
    ///     so that deadlocks among them are found. Without a name, each request has an owner of its own.
    ///   - label: A description for people.
    ///   - isStandby: Whether the request waits to become a leader; the owner of a named worker stays the same.
    /// - Returns: The owner.
    func owner(of id: RequestID, named name: String?, label: String?, isStandby: Bool = false) -> OwnerID {
        // The number is visible to everybody, so it must not tell the id, which is a secret.
        let text = name.map { "\(self.client.name)\n\($0)" } ?? id.secret
        let process = ProcessIdentity(
            instance: Self.number(ClientToken.hash(of: text)[0..<8]),
            host: self.address,
            pid: 0,
            started: 0,
            program: self.program
        )
        return OwnerID(
            process: process,
            serial: isStandby && name == nil ? OwnerID.standby(serial: 0) : 0,
            label: label
        )
    }

    /// Reads a big-endian number.
    private static func number(_ bytes: ArraySlice<UInt8>) -> UInt64 { bytes.reduce(0) { $0 << 8 | UInt64($1) } }
}
