// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
package import HoldfastRedisClient

/// The Lua scripts of the locks, which implement the rules of ``LockTable`` on a server.
///
/// Each file in `Scripts` describes the arguments and the reply of its script; `lock.lua` describes the keys, and
/// `record.lua` their contents. The text and hash of a script are computed at its first use.
package enum LockScripts {
    /// The time by which one step of priority moves a request forward in a queue, in µs.
    static let headStart = Limits.priorityHeadStart.nanoseconds / 1000
    /// How long the server remembers which locks an owner waits for, in milliseconds.
    ///
    /// Each search for deadlocks renews the time.
    static let waitMemory = 600_000

    private static let rules = text(layout.code) + text(PackageResources.lock_lua)
    private static let batch = text(PackageResources.batch_lua)
    private static let describe = text(PackageResources.describe_lua)

    package static let acquire = batched(PackageResources.acquire_lua, arguments: 4)
    /// ``acquire`` for a server where other servers may have issued tokens too.
    package static let acquireOnNode = batched(PackageResources.acquire_lua, arguments: 7)
    /// Goes first, so that a request does not have to queue behind a release that was submitted before it.
    package static let release = batched(PackageResources.release_lua, arguments: 1, goesFirst: true)
    package static let handOver = single(PackageResources.hand_over_lua, arguments: 2)
    package static let withdraw = single(PackageResources.withdraw_lua, arguments: 1)
    package static let renew = single(PackageResources.renew_lua, with: describe, arguments: 4)
    package static let convert = single(PackageResources.convert_lua, arguments: 5)
    static let rename = single(PackageResources.rename_lua, arguments: 3)
    package static let revoke = single(PackageResources.revoke_lua, arguments: 0)
    package static let force = single(PackageResources.force_release_lua, arguments: 0)
    package static let status = single(PackageResources.status_lua, with: describe, arguments: 0)
    package static let waits = single(PackageResources.waits_lua, with: describe, arguments: 4)
    /// For a server of a majority, like ``lift``.
    package static let yield = single(PackageResources.yield_lua, arguments: 5)
    package static let lift = single(PackageResources.lift_lua, arguments: 2)
    /// ``acquireOnNode`` for a server of a majority, whose grants say if it was emptied.
    static let vote = batched(
        PackageResources.emptied_lua + PackageResources.vote_lua + PackageResources.acquire_lua,
        arguments: 7
    )
    static let emptied = RedisScript(
        text(PackageResources.emptied_lua) + "return read_time_since_emptied()",
        keys: 0,
        arguments: 0
    )
    static let job = RedisScript(text(PackageResources.job_lua), keys: 2, arguments: 3)
    static let readJobs = RedisScript(text(PackageResources.read_jobs_lua), keys: 2, arguments: 0)
    static let done = RedisScript(text(PackageResources.done_lua), keys: 1, arguments: 1)

    private static func single(_ script: [UInt8], with functions: String = "", arguments: Int) -> RedisScript {
        RedisScript(rules + functions + text(script), keys: 2, arguments: arguments)
    }

    /// Returns a script of which one command can contain calls for several locks.
    private static func batched(_ script: [UInt8], arguments: Int, goesFirst: Bool = false) -> RedisScript {
        RedisScript(
            rules + batch + text(script),
            keys: 2,
            arguments: arguments,
            isBatchable: true,
            goesFirst: goesFirst
        )
    }

    /// The limits that the scripts share with the Swift code, by their names in the scripts.
    private static let limits = [
        "MAXIMUM_WAITERS": String(Limits.maximumWaiters), "MAXIMUM_BLOCKERS": String(Limits.maximumBlockers),
        "HEAD_START": String(headStart), "WAIT_MEMORY": String(waitMemory),
        "LARGEST_TOKEN": String(ScriptReplies.largest - 1),
    ]

    /// The code of `record.lua`, and the values of its lines `local NAME = VALUE` by their names.
    private static let layout: (code: [UInt8], constants: [String: String]) = {
        var (code, constants) = ([UInt8](), [String: String]())
        let (keyword, newline) = ("local ".utf8, UInt8(ascii: "\n"))
        for line in PackageResources.record_lua.split(separator: newline) {
            let name = line.dropFirst(keyword.count).prefix(while: LockScripts.isInName)
            guard line.starts(with: keyword), !name.isEmpty else {
                code.append(contentsOf: line)
                code.append(newline)
                continue
            }
            let value = String(decoding: line[name.endIndex...].dropFirst(" = ".utf8.count), as: UTF8.self)
            constants[String(decoding: name, as: UTF8.self)] = "(\(value))"
        }
        return (code, constants)
    }()

    private static func isInName(_ byte: UInt8) -> Bool {
        byte == UInt8(ascii: "_") || (UInt8(ascii: "A")...UInt8(ascii: "Z")).contains(byte)
    }

    /// Returns the text of a script file.
    ///
    /// Values replace the names of limits and constants, because each variable would add to the cost of each call.
    private static func text(_ file: [UInt8]) -> String {
        // One pass over the bytes: `String.replacing` would add milliseconds to each `holdfast run`.
        var (text, rest) = ("", file[...])
        while let start = rest.firstIndex(where: isInName) {
            let word = rest[start...].prefix(while: isInName)
            let name = String(decoding: word, as: UTF8.self)
            text += String(decoding: rest[..<start], as: UTF8.self) + (limits[name] ?? layout.constants[name] ?? name)
            rest = rest[word.endIndex...]
        }
        return text + String(decoding: rest, as: UTF8.self)
    }
}
