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
    ///   - place: The place of the request in the queue.
    ///   - request: The request.
    ///   - subscription: The connection for messages, which receives the reports.
    ///   - track: Asks the server to track a key for a listener, and calls its last argument with the result.
    ///   - done: Called with the place, and the time at which the request should ask again.
    func watch(
        _ place: AcquireReply.Waiting,
        for request: LockRequest,
        reportingTo subscription: Subscription,
        track: (String, Int64, @escaping @Sendable (KeyTracking) -> Void) -> Void,
        done: @escaping @Sendable (AcquireReply.Waiting) -> Void
    ) {
        guard let holder = ForeignLockWatchers.holder(in: place), let listener = subscription.tracker else {
            return done(place)
        }
        let key = self.key(of: request.key)
        let told = { @Sendable (tracking: KeyTracking) in
            var place = place
            switch tracking {
            // The key may have changed in the meantime, or the connection may be closed.
            case .tells where self.watchers.withLock({ $0.isWatched(key) }):
                place.checkAfter = ForeignLockWatchers.check(on: holder)
            case .refused:
                subscription.giveUpTracking()
                self.watchers.withLock { $0.drop(key) }
            // The next attempt may succeed.
            case .failed:
                self.askAgain(forKeys: [key], besides: request.id, after: ForeignLockWatchers.longestPause)
                place.checkAfter = min(place.checkAfter, ForeignLockWatchers.longestPause)
            case .gone, .tells:
                self.askAgain(forKeys: [key], besides: request.id)
                place.checkAfter = .zero
            }
            done(place)
        }
        if self.watchers.withLock({ $0.enter(request.id, at: place.position, for: key) }) { return told(.tells) }
        track(key, listener, told)
    }

    /// Makes the requests that wait for keys ask again, the first in the queue at once.
    ///
    /// - Parameters:
    ///   - keys: The keys that changed; `nil` for all.
    ///   - known: A request that need not be notified.
    ///   - pause: The pause before the first request asks.
    func askAgain(forKeys keys: [String]?, besides known: RequestID? = nil, after pause: Duration = .zero) {
        for look in self.watchers.withLock({ $0.take(keys) }) where look.id != known {
            self.onChange(look.id, pause + look.pause)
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
