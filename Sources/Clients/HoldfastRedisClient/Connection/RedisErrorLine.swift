// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// The meaning of an error reply: whether to try again, and what the user can do.
package struct RedisErrorLine: Error, Hashable {
    /// Where another attempt may succeed.
    package enum Retry: Sendable, Hashable {
        /// On the same server, after a short pause.
        case here
        /// On another server.
        case elsewhere
        /// Nowhere, unless something is changed.
        case never
    }

    /// A missing permission of a user.
    package enum MissingPermission: Sendable, Hashable {
        /// The permission for a key.
        case key
        /// The permission for a channel.
        case channel
        /// The permission for this command.
        case command(String)
        /// The permission for a command in a script, which the server does not name.
        case scriptCommand
    }

    /// The first word of the line.
    package let kind: String
    /// Where another attempt may succeed.
    package let retry: Retry
    /// The error code for the caller.
    package let code: LockError.Code
    /// What the user can do.
    package let advice: String
    /// The missing permission, if that is the reason.
    package let missingPermission: MissingPermission?

    /// Parses an error reply.
    ///
    /// - Parameter line: The reply without its leading minus sign.
    package init(_ line: String) {
        let line = Self.unwrapped(line)
        let first = line.prefix { $0 != " " }
        // Only plausible error codes may appear in logs and on terminals.
        let isWord = first.utf8.count <= 32 && first.utf8.allSatisfy { (0x41...0x5A).contains($0) }
        // A script used a key that has migrated, or would have created such a key.
        let kind = line.contains("access a non local key") ? "TRYAGAIN" : isWord ? String(first) : "ERR"
        self.kind = kind
        // The message contains this word already.
        let said = first == kind ? line.dropFirst(kind.count + 1) : line[...]
        let (retry, code, advice) = Self.table[kind] ?? (.never, .storeRefused, Self.said(said))
        self.retry = retry
        self.code = code
        self.missingPermission =
            kind == "NOPERM" || Self.inScript.contains(where: line.contains) ? Self.missingPermission(line) : nil
        self.advice = self.missingPermission.map(Self.missing) ?? advice
    }

    /// Finds the error inside a script, if the reply starts with the position in the script.
    ///
    /// Redis before 7 puts the position first, once or twice, as in `ERR Error running script (call to f_…):
    /// @user_script:50: @user_script: 50: -READONLY You can't write against a read only replica.` The scripts of this
    /// package for several locks do the same; see `batch.lua`.
    ///
    /// - Parameter line: The error reply.
    /// - Returns: The inner error if it starts with a known word; otherwise the whole reply.
    private static func unwrapped(_ line: String) -> String {
        guard line.hasPrefix("ERR Error running script ("), let start = line.firstRange(of: "): ")?.upperBound else {
            return line
        }
        var said = line[start...]
        while said.hasPrefix("@user_script:") {
            let rest = said.dropFirst("@user_script:".count).drop { $0 == " " }.drop { $0.isNumber }
            guard rest.hasPrefix(": ") else { break }
            said = rest.dropFirst(2)
        }
        if said.hasPrefix("-") { said = said.dropFirst() }
        return Self.table[String(said.prefix { $0 != " " })] == nil ? line : String(said)
    }

    /// The messages that replace `NOPERM` for a command in a script: before Redis 7.2, and since.
    private static let inScript = ["The user executing the script can't", "ACL failure in script: "]

    /// The text for each missing permission, before Redis 7.2 and since.
    ///
    /// Names of users contain no spaces, so a name cannot be mistaken for one of these messages.
    private static let missingPermissions: [(String, MissingPermission)] = [
        ("can't run this command", .scriptCommand),
        ("access one of the keys", .key), ("access at least one of the keys", .key), ("to access a key", .key),
        ("access one of the channels", .channel), ("publish to the channel", .channel),
        ("to access a channel", .channel),
    ]

    private static func missingPermission(_ line: String) -> MissingPermission? {
        if let (_, permission) = Self.missingPermissions.first(where: { line.contains($0.0) }) { return permission }
        guard let start = line.firstRange(of: "run the '")?.upperBound else { return nil }
        let command = line[start...].prefix { $0 != "'" }
        let isWord = command.utf8.count <= 32 && command.utf8.allSatisfy { (0x61...0x7A).contains($0) || $0 == 0x7C }
        return isWord && !command.isEmpty ? .command(String(command)) : nil
    }

    /// Returns a message with the ACL rule that is missing.
    ///
    /// The error reply does not contain the names of keys and channels. The message uses the patterns of this package.
    private static func missing(_ permission: MissingPermission) -> String {
        switch permission {
        case .key:
            "the user may not touch a key of this lock; permit ~NAME (or ~PREFIX*) and ~hf:* (`holdfast doctor` "
                + "shows the least that is needed)"
        case .channel: "the user may not use the channels of Holdfast; permit &hf:c:*"
        case .scriptCommand:
            "the user may not run a command in the scripts of Holdfast; see ACL LOG on the server for which (`holdfast "
                + "doctor` shows the least that is needed)"
        case .command(let command):
            "the user may not run \(command); permit +\(command) (`holdfast doctor` shows the least that is needed)"
        }
    }

    /// The error for the caller.
    ///
    /// For known kinds, it does not contain the error reply, which can quote arguments of the command.
    package var error: LockError {
        let said = self.kind == Self.notALock ? "" : "the Redis server answered \(self.kind): "
        return LockError(self.code, said + self.advice, underlying: self)
            .passing(if: ["MISCONF", "OOM", "READONLY"].contains(self.kind))
    }

    /// Whether the server refuses writes until more replicas are connected.
    package var lacksReplicas: Bool { self.kind == "NOREPLICAS" }

    /// Whether the slot of the keys moves to another node.
    package var isMigrating: Bool { self.kind == "TRYAGAIN" || self.kind == "ASK" }

    /// The error code of the lock scripts for a key with data of another program.
    package static let notALock = "NOTALOCK"

    // For each error code: where to try again, the code for the caller, and the message.
    private static let table: [String: (Retry, LockError.Code, String)] = [
        "NOSCRIPT": (.here, .storeUnavailable, "it lost its scripts; they are sent again"),
        "BUSY": (.here, .storeUnavailable, "a script of another client has been running for too long; see SCRIPT KILL"),
        "LOADING": (.here, .storeUnavailable, "it is loading its data; wait until it is ready"),
        ExecutionWindow.refusal: (.here, .storeUnavailable, "the command has arrived too late, and was not run"),
        "TRYAGAIN": (.here, .storeUnavailable, "keys are moving between cluster nodes; try again"),
        "CLUSTERDOWN": (.here, .storeUnavailable, "the cluster does not serve all slots; see CLUSTER INFO"),
        "MASTERDOWN": (.elsewhere, .storeUnavailable, "it is a replica without its master; connect to the master"),
        "READONLY": (.elsewhere, .storeRefused, "it is a read-only replica; connect to the master"),
        "MOVED": (.elsewhere, .storeRefused, "it is a node of a cluster; write redis+cluster://HOST:PORT"),
        "ASK": (.elsewhere, .storeRefused, "it is a node of a cluster; write redis+cluster://HOST:PORT"),
        "OOM": (.never, .storeRefused, "it is out of memory; raise maxmemory or free some"),
        "MISCONF": (.never, .storeRefused, "it cannot save to disk and refuses writes; see its log"),
        "NOREPLICAS": (
            .here, .storeUnavailable,
            "fewer replicas are connected than min-replicas-to-write requires; start them, or check their connections"
        ),
        "CROSSSLOT": (.never, .storeRefused, "the keys of one lock are in different slots; report this as a bug"),
        "NOAUTH": (.never, .storeRefused, "it wants a password; give it as redis://user:password@host"),
        "WRONGPASS": (.never, .storeRefused, "the user name or the password is wrong"),
        "NOPERM": (.never, .storeRefused, "the user lacks a permission; see ACL LOG on the server for which"),
        "WRONGTYPE": (
            .never, .storeCorrupted,
            "the key exists and is not a plain lock; another program uses the name, choose another or a prefix"
        ),
        notALock: (
            .never, .storeCorrupted,
            "the key of this name holds what looks like another program's data, and was left as it is; choose another name "
                + "or a prefix, or, if it is a lock all the same, delete the key yourself (redis-cli DEL NAME)"
        ),
        "NOPROTO": (.never, .storeRefused, "it does not speak RESP2"),
        "DENIED": (.never, .storeRefused, "protected mode is on; set a password or bind the server to an address"),
    ]

    private static func said(_ line: Substring) -> String {
        // Show unknown replies, but limit their length, and omit the arguments that "unknown command" quotes and the
        // hash of the script.
        let end =
            [", with args", " script: "].compactMap { line.firstRange(of: $0)?.lowerBound }.min() ?? line.endIndex
        var shown = ""
        for scalar in line[..<end].unicodeScalars.prefix(200)
        where scalar.value >= 0x20 && !(0x7F...0x9F).contains(scalar.value) {
            shown.unicodeScalars.append(scalar)
        }
        return shown
    }
}
