// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// Reads that many requests of a process need, of which at most one for each path is on its way.
///
/// A session answers in order, so a read for each of hundreds of waiters would keep renewals waiting. Those who ask while a
/// read is on its way share the next one, so that no reply is older than its question.
final class SharedReads<Reader: Sendable>: Sendable {
    typealias Delivery = @Sendable ([Reader], CallReply, CallContext) -> Void

    /// Those who wait for the next read of a path, with the connection and the deadline of the last of them.
    private struct Next {
        var readers: [Reader] = []
        var context: CallContext
    }

    private let call: @Sendable (_ path: String) -> ServerCall
    /// The paths that are being read.
    private let pending = Mutex<[String: Next]>([:])

    init(_ call: @escaping @Sendable (_ path: String) -> ServerCall) { self.call = call }

    /// Reads a path now, or when the read before has ended.
    ///
    /// - Parameters:
    ///   - path: The path.
    ///   - readers: Who needs the reply.
    ///   - context: The connection.
    ///   - deliver: Passes a reply to all who share it. All callers must pass a function with the same effect.
    func read(_ path: String, for readers: [Reader], in context: CallContext, deliver: @escaping Delivery) {
        let isFirst = self.pending.withLock { pending in
            guard pending[path] != nil else {
                pending[path] = Next(context: context)
                return true
            }
            pending[path]?.readers += readers
            pending[path]?.context = context
            return false
        }
        guard isFirst else { return }
        context.send(self.call(path)) { reply in
            deliver(readers, reply, context)
            guard let next = self.pending.withLock({ $0.removeValue(forKey: path) }), !next.readers.isEmpty else {
                return
            }
            self.read(path, for: next.readers, in: next.context, deliver: deliver)
        }
    }
}
