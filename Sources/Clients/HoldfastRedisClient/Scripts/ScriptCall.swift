// SPDX-License-Identifier: Apache-2.0

import NIOCore

/// A call of a script, which can be combined with other calls into one command.
///
/// The type is a class, because a call is passed through a dozen functions and queues: each copies one reference.
package final class ScriptCall: Sendable {
    let script: RedisScript
    let keys: any ScriptKeys
    /// The number of additional arguments after those of every call.
    private let extraArguments: Int
    /// Whether one command can contain this call and others.
    let isBatchable: Bool
    /// Writes the arguments.
    fileprivate let encodeArguments: @Sendable (inout CommandEncoder) -> Void

    /// Creates a call.
    ///
    /// - Parameters:
    ///   - script: The script.
    ///   - keys: The keys.
    ///   - isCluster: Whether the call is for a node of a cluster, where calls are never combined.
    ///   - extraArguments: The number of additional arguments after those of every call.
    ///   - encodeArguments: Writes the arguments.
    package init(
        _ script: RedisScript,
        keys: any ScriptKeys,
        isCluster: Bool,
        extraArguments: Int = 0,
        encodeArguments: @escaping @Sendable (inout CommandEncoder) -> Void
    ) {
        self.script = script
        self.keys = keys
        self.extraArguments = extraArguments
        self.isBatchable = script.isBatchable && extraArguments == 0 && !isCluster
        self.encodeArguments = encodeArguments
    }

    /// Writes the call as a separate command.
    func encode(_ encoder: inout CommandEncoder, isKnown: Bool) {
        self.script.begin(
            &encoder,
            keys: self.keys.count(encoder.keyEncoding),
            arguments: self.script.arguments + self.extraArguments,
            isKnown: isKnown
        )
        self.keys.encode(&encoder)
        self.encodeArguments(&encoder)
    }
}

/// Calls of one script that are sent as one command.
///
/// Keys and arguments are in separate buffers, because the keys of all calls come first.
struct ScriptBatch<Promise: Sendable>: Sendable {
    let script: RedisScript
    private var keys = CommandEncoder(ByteBuffer())
    private var arguments = CommandEncoder(ByteBuffer())
    /// The promises of the callers, in order.
    private(set) var promises: [Promise] = []
    /// The earliest deadline of the calls.
    private(set) var deadline: NIODeadline

    /// Creates an empty batch.
    ///
    /// - Parameters:
    ///   - script: The script.
    ///   - deadline: The deadline of the first call.
    init(of script: RedisScript, deadline: NIODeadline) {
        self.script = script
        self.deadline = deadline
    }

    mutating func add(_ call: ScriptCall, promise: Promise, deadline: NIODeadline) {
        self.deadline = self.promises.isEmpty ? deadline : min(self.deadline, deadline)
        self.promises.append(promise)
        call.keys.encode(&self.keys)
        call.encodeArguments(&self.arguments)
    }

    /// Writes the command and empties the batch.
    ///
    /// - Returns: The callers of the command.
    mutating func write(to encoder: inout CommandEncoder) -> PendingCommands<Promise>.Recipient {
        let count = self.promises.count
        self.script.begin(
            &encoder,
            keys: count * self.script.keys,
            arguments: count * self.script.arguments,
            isKnown: true
        )
        encoder.take(&self.keys)
        encoder.take(&self.arguments)
        guard count == 1, let only = self.promises.popLast() else {
            defer { self.promises = [] }
            return .several(self.promises)
        }
        return .one(only)
    }
}
