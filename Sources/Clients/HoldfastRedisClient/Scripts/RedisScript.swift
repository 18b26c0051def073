// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import NIOCore

/// A Lua script, and the encoded start of the command that runs it.
///
/// The type is a class, because every command contains it: this takes one reference instead of three.
package final class RedisScript: Sendable {
    /// The source text.
    package let source: String
    /// The SHA-1 of the text, which identifies the script on a server.
    package let hash: String
    /// The number of keys in a call, except on clusters.
    let keys: Int
    /// The number of arguments in a call.
    let arguments: Int
    /// Whether one command can contain several calls.
    let isBatchable: Bool
    /// Whether its combined calls are sent before those of other scripts.
    let goesFirst: Bool
    /// `EVALSHA hash keys` for one call, encoded once.
    private let header: [UInt8]

    /// Creates a script.
    ///
    /// - Parameters:
    ///   - source: The source text.
    ///   - keys: The number of keys in a call, except on clusters.
    ///   - arguments: The number of arguments in a call.
    ///   - isBatchable: Whether one command can contain several calls: the keys of all, followed by the arguments of
    ///     all. The reply of the script is then an array.
    ///   - goesFirst: Whether its combined calls are sent before those of other scripts.
    package init(_ source: String, keys: Int, arguments: Int, isBatchable: Bool = false, goesFirst: Bool = false) {
        self.source = source
        self.hash = SHA1.hex(source)
        self.keys = keys
        self.arguments = arguments
        self.isBatchable = isBatchable
        self.goesFirst = goesFirst
        var encoder = CommandEncoder(ByteBuffer())
        Self.begin(&encoder, name: "EVALSHA", script: self.hash, keys: keys, arguments: arguments)
        self.header = Array(encoder.buffer.readableBytesView)
    }

    /// Writes the start of the command; the keys and then the arguments must follow.
    ///
    /// - Parameters:
    ///   - encoder: The encoder.
    ///   - keys: The number of keys that follow.
    ///   - arguments: The number of arguments that follow.
    ///   - isKnown: Whether the server is expected to know the script. If not, see ``ScriptForm``.
    package func begin(_ encoder: inout CommandEncoder, keys: Int, arguments: Int, isKnown: Bool) {
        let isKnown = isKnown || !encoder.lostScripts.needsText(of: self)
        if isKnown, keys == self.keys, arguments == self.arguments { return encoder.raw(self.header) }
        let (name, script) = isKnown ? ("EVALSHA", self.hash) : ("EVAL", self.source)
        Self.begin(&encoder, name: name, script: script, keys: keys, arguments: arguments)
    }

    private static func begin(
        _ encoder: inout CommandEncoder,
        name: String,
        script: String,
        keys: Int,
        arguments: Int
    ) {
        encoder.begin(3 + keys + arguments)
        encoder.part(name)
        encoder.part(script)
        encoder.part(Int64(keys))
    }
}
