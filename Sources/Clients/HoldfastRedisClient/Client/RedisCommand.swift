// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
package import NIOCore

/// A command and the function that parses its reply.
///
/// The type is a value, so that callers can await the command on one server or send it to several at the same time.
package struct RedisCommand<Reply: Sendable>: Sendable {
    /// The node of a cluster that the command is for.
    package let destination: RedisClient.Destination
    /// Whether the command may be sent again if its outcome is unknown.
    package var isRepeatable = true
    /// The content of the command.
    package let request: RedisClient.Request
    /// Parses the reply.
    package let read: @Sendable (RedisClient.Answer) throws(LockError) -> Reply

    /// Creates a command.
    package init(
        destination: RedisClient.Destination,
        request: RedisClient.Request,
        read: @escaping @Sendable (RedisClient.Answer) throws(LockError) -> Reply
    ) {
        (self.destination, self.request, self.read) = (destination, request, read)
    }

    /// Creates a command that a closure writes.
    ///
    /// The flag tells whether the server is expected to know a script by its hash.
    package init(
        destination: RedisClient.Destination = .any,
        encode: @escaping @Sendable (inout CommandEncoder, Bool) -> Void,
        read: @escaping @Sendable (RedisClient.Answer) throws(LockError) -> Reply
    ) {
        self.init(destination: destination, request: .command(encode), read: read)
    }

    /// Returns whether an answer can be parsed.
    package func understands(_ answer: RedisClient.Answer) -> Bool { (try? self.read(answer)) != nil }
}

extension RedisClient {
    /// Runs a command, and repeats it during outages until the configured timeout ends.
    package func run<Reply>(_ command: RedisCommand<Reply>) async throws(LockError) -> Reply {
        try command.read(
            try await self.send(to: command.destination, isRepeatable: command.isRepeatable, command.request)
        )
    }
}

extension CommandConnection {
    /// Sends a command once, or again if the server does not know its script.
    ///
    /// This is for commands to several servers at the same time, where a task for each would cost more than the
    /// command.
    ///
    /// - Parameters:
    ///   - command: The command.
    ///   - deadline: The time limit.
    ///   - done: Called once with the result, on any thread.
    package func run<Reply>(
        _ command: RedisCommand<Reply>,
        by deadline: NIODeadline,
        done: @escaping @Sendable (Result<Reply, LockError>) -> Void
    ) {
        self.run(command, by: deadline, as: .hash, done: done)
    }

    private func run<Reply>(
        _ command: RedisCommand<Reply>,
        by deadline: NIODeadline,
        as form: ScriptForm,
        done: @escaping @Sendable (Result<Reply, LockError>) -> Void
    ) {
        let sentAt = NIODeadline.now()
        self.submit(command.request.encoded(as: form), by: deadline) { outcome in
            guard case .success(.error(let line)) = outcome else {
                return done(
                    outcome.flatMap { reply in
                        Result { () throws(LockError) in
                            try command.read(RedisClient.Answer(reply: reply, isRepeat: false))
                        }
                    }
                )
            }
            let meaning = RedisErrorLine(line)
            if meaning.kind == "NOSCRIPT", let next = form.next(on: self, afterAttemptAt: sentAt) {
                return self.run(command, by: deadline, as: next, done: done)
            }
            if meaning.retry == .elsewhere { self.startAnew() }
            done(.failure(meaning.error))
        }
    }
}
