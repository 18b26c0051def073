// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedisClient
import NIOCore
import Synchronization

/// Waiting for locks that other libraries hold.
///
/// These libraries publish no messages. Instead, the server reports changes of their keys by client tracking (Redis 6).
/// The reports are redirected to the connection for messages (RESP2), and only keys with waiting requests are tracked
/// (`OPTIN`). The idea to use tracking for locks comes from rueidislock.
///
/// All waiting requests are notified, because the first one may have died. Whichever asks first hands the lock to the
/// first live request in the queue. If the connection that enabled tracking closes, the server stops tracking, and all
/// requests ask again.
final class ForeignLocks: Sendable {
    /// A request that waits for a foreign holder, until it is known whether the server tracks the key.
    struct Watch: Sendable {
        let key: String
        /// The client id of the connection for messages.
        let listener: Int64
        /// Whether another request has already asked the server to track the key.
        let isTracked: Bool
        fileprivate let id: RequestID
        fileprivate let holder: Holder
        fileprivate let waiting: AcquireReply.Waiting
        fileprivate let subscription: Subscription
    }

    private let watchers = Mutex(ForeignLockWatchers())
    private let prefix: String
    private let onChange: @Sendable (RequestID, Duration) -> Void

    /// Creates an empty list.
    ///
    /// - Parameters:
    ///   - prefix: The prefix of all keys of locks.
    ///   - onChange: Called with a request that should ask again, and the pause before it does.
    init(prefix: String, onChange: @escaping @Sendable (RequestID, Duration) -> Void) {
        self.prefix = prefix
        self.onChange = onChange
    }

    /// Makes the server report changes of a foreign holder's key, if a request waits for one.
    ///
    /// Takes another round trip for the first waiting request of each key. If the server has no tracking, or the user
    /// has no permission for it, the reply tells the first request in the queue to poll every 100 ms.
    ///
    /// - Parameters:
    ///   - waiting: The reply to the request.
    ///   - request: The request.
    ///   - master: The server.
    ///   - deadline: The time limit.
    /// - Returns: The reply, with the time at which the request should ask again.
    func watch(
        _ waiting: AcquireReply.Waiting,
        for request: LockRequest,
        on master: RedisMaster,
        by deadline: NIODeadline
    ) async -> AcquireReply.Waiting {
        guard let watch = self.begin(waiting, for: request, reportingTo: master.subscription) else { return waiting }
        if watch.isTracked { return self.finish(watch, tracking: .tells) }
        let commands = KeyTracking.commands(for: watch.key, listener: watch.listener)
        return self.finish(watch, tracking: KeyTracking(await master.connection.send(all: commands, by: deadline)))
    }

    /// Registers a request; returns `nil` if its blocker is not foreign or the server cannot report changes.
    func begin(
        _ waiting: AcquireReply.Waiting,
        for request: LockRequest,
        reportingTo subscription: Subscription
    ) -> Watch? {
        guard let holder = ForeignLockWatchers.holder(in: waiting), let listener = subscription.tracker else {
            return nil
        }
        let key = self.key(of: request.key)
        return Watch(
            key: key,
            listener: listener,
            isTracked: self.watchers.withLock { $0.enter(request.id, at: waiting.position, for: key) },
            id: request.id,
            holder: holder,
            waiting: waiting,
            subscription: subscription
        )
    }

    /// Returns the reply to a registered request, with the time at which it should ask again.
    func finish(_ watch: Watch, tracking: KeyTracking) -> AcquireReply.Waiting {
        var waiting = watch.waiting
        switch tracking {
        // The key may have changed in the meantime, or the connection may be closed.
        case .tells where self.watchers.withLock({ $0.isWatched(watch.key) }):
            waiting.checkAfter = ForeignLockWatchers.check(on: watch.holder)
        case .refused:
            watch.subscription.giveUpTracking()
            self.watchers.withLock { $0.drop(watch.key) }
        // The next attempt may succeed.
        case .failed:
            self.askAgain(forKeys: [watch.key], besides: watch.id, after: ForeignLockWatchers.longestPause)
            waiting.checkAfter = min(waiting.checkAfter, ForeignLockWatchers.longestPause)
        case .gone, .tells:
            self.askAgain(forKeys: [watch.key], besides: watch.id)
            waiting.checkAfter = .zero
        }
        return waiting
    }

    /// Makes the requests that wait for keys ask again, the first in the queue at once.
    ///
    /// - Parameters:
    ///   - keys: The keys that changed; `nil` for all.
    ///   - known: A request that need not be notified.
    ///   - pause: The pause before the first request asks.
    func askAgain(forKeys keys: [String]?, besides known: RequestID? = nil, after pause: Duration = .zero) {
        for check in self.watchers.withLock({ $0.take(keys) }) where check.id != known {
            self.onChange(check.id, pause + check.pause)
        }
    }

    /// Removes a request that no longer waits.
    func forget(_ request: GrantKey) {
        self.watchers.withLock { if !$0.isEmpty { $0.forget(request.id, for: self.key(of: request)) } }
    }

    /// Removes all requests, which ask again without a report.
    func forgetAll() { self.watchers.withLock { $0.clear() } }

    private func key(of request: GrantKey) -> String { self.prefix + request.resource.name }
}
