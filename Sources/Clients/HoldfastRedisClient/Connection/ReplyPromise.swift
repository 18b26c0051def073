// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// A caller that waits for a reply: a suspended task or a handler.
///
/// A `CheckedContinuation` would need an allocation for each command. The unchecked one is safe because
/// ``PendingCommands`` contains each promise once, and the code that removes a promise resumes it.
@safe struct ReplyPromise: Sendable {
    @safe private enum Caller: Sendable {
        case task(UnsafeContinuation<Result<RedisReply, LockError>, Never>)
        case handler(@Sendable (Result<RedisReply, LockError>) -> Void)
    }

    private let caller: Caller

    init(_ continuation: UnsafeContinuation<Result<RedisReply, LockError>, Never>) {
        unsafe self.caller = .task(continuation)
    }

    init(_ handler: @escaping @Sendable (Result<RedisReply, LockError>) -> Void) { self.caller = .handler(handler) }

    func resume(_ outcome: Result<RedisReply, LockError>) {
        switch self.caller {
        case .task(let continuation): unsafe continuation.resume(returning: outcome)
        case .handler(let handler): handler(outcome)
        }
    }
}
