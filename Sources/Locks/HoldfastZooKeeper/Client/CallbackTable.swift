// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// The receivers of the C library's completions, watch events and session events.
///
/// The library stores a number for each callback instead of a pointer. It can call back once, several times or never,
/// because it drops completions and watches when a handle is closed. Therefore the lifetime of an object must not
/// depend on a callback. Events with an unknown number are ignored. There is one table per process, because a
/// completion contains nothing but its number.
final class CallbackTable: Sendable {
    /// The table of this process.
    static let shared = CallbackTable()

    /// A call to the servers.
    ///
    /// It is a class because it is passed on often.
    final class Call: Sendable {
        /// The number of the handle on which the call is sent.
        let handle: UInt
        /// A time at or shortly before the sending of the call.
        var sentAt: ContinuousClock.Instant { self.sent.wrappedValue }
        let reach: CallReach
        /// When the caller stops waiting.
        var deadline: ContinuousClock.Instant { self.end.wrappedValue }
        /// The memory to which the library writes until it completes the call.
        let memory: (any AnyObject & Sendable)?
        /// Receives the reply, or an error at the deadline; called exactly once.
        let onReply: @Sendable (CallReply) -> Void
        /// Called after ``onReply`` if the library completes the call, even after the deadline.
        let onCompletion: (@Sendable (CallReply) -> Void)?
        private let sent: Moment
        private let end: Moment

        init(
            handle: UInt,
            sentAt: ContinuousClock.Instant,
            reach: CallReach,
            deadline: ContinuousClock.Instant,
            memory: (any AnyObject & Sendable)? = nil,
            onReply: @escaping @Sendable (CallReply) -> Void,
            onCompletion: (@Sendable (CallReply) -> Void)? = nil
        ) {
            self.handle = handle
            self.sent = Moment(wrappedValue: sentAt)
            self.reach = reach
            self.end = Moment(wrappedValue: deadline)
            self.memory = memory
            self.onReply = onReply
            self.onCompletion = onCompletion
        }
    }

    /// An event for the owner of a handle.
    enum SessionEvent: Sendable {
        case state(Int32)
        /// The leader has replied to a call that was sent at this time, and a majority may have committed that call.
        case answered(sentAt: ContinuousClock.Instant, isCommitted: Bool)
    }

    /// The owner of a handle, and the state of the handle.
    private struct Owner {
        let handler: @Sendable (SessionEvent) -> Void
        /// The number of calls that the library has not completed.
        var pending = 0
        /// The number of calls that a server has answered.
        var replies = 0
        /// The earliest deadline of the pending calls that are not late, or one that was earlier; `nil` without calls.
        var nextDeadline: ContinuousClock.Instant?
        /// The size in bytes of all watches that the servers keep, in the packet that restores them.
        var watched = 0
        /// The watches that are polled instead of kept by a server, with the time of the next poll, oldest first.
        var polled: [(number: UInt, due: ContinuousClock.Instant)] = []
    }

    /// A watch on a node.
    private struct Watch {
        let handle: UInt
        /// The size of the watch in the packet that restores all watches, or 0 if it is polled.
        let bytes: Int
        /// Called when the watch is removed before it fires, unless the handle is closed.
        let onRemoval: @Sendable (UInt) -> Void
        /// Called at most once, with whether the node was deleted.
        let onEvent: @Sendable (Bool) -> Void
    }

    /// A call, and whether its deadline has passed.
    private struct Entry {
        let call: Call
        var isLate = false
    }

    private struct State {
        var next: UInt = 1
        var calls: [UInt: Entry] = [:]
        var watches: [UInt: Watch] = [:]
        var handles: [UInt: Owner] = [:]

        mutating func number() -> UInt {
            defer { self.next += 1 }
            return self.next
        }

        /// Removes a watch and returns it.
        mutating func takeWatch(_ number: UInt) -> Watch? {
            guard let watch = self.watches.removeValue(forKey: number) else { return nil }
            if watch.bytes > 0 { self.handles[watch.handle]?.watched -= watch.bytes }
            return watch
        }

        mutating func enter(_ call: Call) -> UInt {
            if let owner = self.handles.index(forKey: call.handle) {
                self.handles.values[owner].pending += 1
                let next = self.handles.values[owner].nextDeadline ?? call.deadline
                self.handles.values[owner].nextDeadline = min(next, call.deadline)
            }
            let number = self.number()
            self.calls[number] = Entry(call: call)
            return number
        }
    }

    private let state = Mutex(State())
    private let strays = Atomic<Int>(0)

    /// The number of watch events that had no receiver.
    var strayWatches: Int { self.strays.load(ordering: .relaxed) }

    /// The number of known calls, watches and handles, which is zero when all sessions are closed.
    var count: Int { self.state.withLock { $0.calls.count + $0.watches.count + $0.handles.count } }

    // MARK: - For our side

    /// Registers the owner of a new handle, and returns the number of the handle.
    func addHandle(_ handler: @escaping @Sendable (SessionEvent) -> Void) -> UInt {
        self.state.withLock { state in
            let number = state.number()
            state.handles[number] = Owner(handler: handler)
            return number
        }
    }

    /// The maximum number of pending calls on one handle.
    ///
    /// The library wakes its thread through a pipe of 64 KiB with one byte per call, and drops the connection when the
    /// pipe is full.
    static let maximumPending = 8192
    /// The number of pending calls that are reserved for existing locks.
    ///
    /// When only these are left, new locks are refused, but releases, renewals and checks of waiting requests continue.
    static let reservedPending = 2048

    /// Registers a call before it is sent.
    ///
    /// - Parameters:
    ///   - call: The call.
    ///   - isNew: Whether the call starts a new request, which must not use the reserved calls.
    /// - Returns: The number of the call, or `nil` if too many calls are pending.
    func add(_ call: Call, isNew: Bool = false) -> UInt? {
        self.state.withLock { state in
            let limit = isNew ? Self.maximumPending - Self.reservedPending : Self.maximumPending
            guard state.handles[call.handle]?.pending ?? 0 < limit else { return nil }
            return state.enter(call)
        }
    }

    /// Registers two calls that are sent together for a new request, or returns `nil` if too many calls are pending.
    func add(_ first: Call, and second: Call) -> (first: UInt, second: UInt)? {
        self.state.withLock { state in
            let limit = Self.maximumPending - Self.reservedPending
            guard state.handles[first.handle]?.pending ?? 0 < limit - 1 else { return nil }
            return (state.enter(first), state.enter(second))
        }
    }

    /// Registers a call that is sent on behalf of registered ones, without a limit.
    func enter(_ call: Call) -> UInt { self.state.withLock { $0.enter(call) } }

    /// Returns whether a call is pending and its deadline has not passed.
    func isAwaited(_ number: UInt) -> Bool { self.state.withLock { $0.calls[number]?.isLate == false } }

    /// The maximum size in bytes of all watches of a session.
    ///
    /// After a reconnect, the library sends all watches in one packet. Servers close connections that send more than 1
    /// MiB (`jute.maxbuffer`), so a session with more watches could never reconnect.
    static let maximumWatched = 700 * 1024
    /// The size of a watch in that packet in addition to its path, in bytes.
    private static let watchOverhead = 4
    /// The time after which a polled watch fires, and the maximum number of them that fire per tick of the session.
    private static let (pollPause, pollsEachTick): (Duration, Int) = (.seconds(1), 10)

    /// Registers a watch before it is set.
    ///
    /// If the servers already keep too many watches, this one is *polled*: the caller does not set it, and it fires by
    /// itself after a while, as if the node had changed.
    ///
    /// - Parameters:
    ///   - handle: The number of the handle.
    ///   - path: The path of the node.
    ///   - onRemoval: Removes the watch from the library if it is no longer needed.
    ///   - onEvent: Called at most once, with whether the node was deleted.
    /// - Returns: The number of the watch.
    func addWatch(
        on handle: UInt,
        of path: String,
        onRemoval: @escaping @Sendable (UInt) -> Void,
        onEvent: @escaping @Sendable (_ isDeleted: Bool) -> Void
    ) -> UInt {
        self.state.withLock { state in
            let number = state.number()
            var bytes = path.utf8.count + Self.watchOverhead
            if let owner = state.handles[handle] {
                if owner.watched + bytes > Self.maximumWatched {
                    bytes = 0
                    state.handles[handle]?.polled.append((number, .now.advanced(by: Self.pollPause)))
                } else {
                    state.handles[handle]?.watched += bytes
                }
            }
            state.watches[number] = Watch(handle: handle, bytes: bytes, onRemoval: onRemoval, onEvent: onEvent)
            return number
        }
    }

    /// Returns whether a watch is polled or has fired, so that it must not be set.
    func isPolled(_ number: UInt) -> Bool { self.state.withLock { $0.watches[number]?.bytes ?? 0 == 0 } }

    /// Removes a watch; a later event for it has no effect.
    func removeWatch(_ number: UInt) {
        guard let watch = self.state.withLock({ $0.takeWatch(number) }), watch.bytes > 0 else { return }
        watch.onRemoval(number)
    }

    /// Fires polled watches whose time has come, the oldest first.
    func poll(on handle: UInt, at now: ContinuousClock.Instant) {
        let due = self.state.withLock { state -> [Watch] in
            guard let polled = state.handles[handle]?.polled, let first = polled.first, first.due <= now else {
                return []
            }
            var due: [Watch] = []
            var seen = 0
            for entry in polled {
                guard entry.due <= now, due.count < Self.pollsEachTick else { break }
                seen += 1
                if let watch = state.takeWatch(entry.number) { due.append(watch) }
            }
            state.handles[handle]?.polled.removeFirst(seen)
            return due
        }
        for watch in due { watch.onEvent(false) }
    }

    /// Completes a call that could not be sent.
    func fail(_ number: UInt, with code: ServerCode) {
        self.complete(number, with: CallReply(code: code), isAnswer: false)
    }

    /// Returns the number of calls on a handle that the library has not completed.
    func pending(on handle: UInt) -> Int {
        self.state.withLock { $0.handles[handle]?.pending ?? 0 }
    }

    /// Returns the number of calls on a handle that a server has answered.
    func replies(on handle: UInt) -> Int {
        self.state.withLock { $0.handles[handle]?.replies ?? 0 }
    }

    /// Fails the calls whose deadline has passed.
    ///
    /// The library can still complete them later, which then has no effect for the caller. The table is searched only
    /// when a deadline may have passed, because all sessions of the process share it and call this often.
    func endLate(on handle: UInt, at now: ContinuousClock.Instant) {
        let late = self.state.withLock { state -> [Call] in
            guard let owner = state.handles.index(forKey: handle), let first = state.handles.values[owner].nextDeadline,
                first <= now
            else { return [] }
            var late: [Call] = []
            var next: ContinuousClock.Instant?
            for (number, entry) in state.calls where entry.call.handle == handle && !entry.isLate {
                if entry.call.deadline <= now {
                    state.calls[number]?.isLate = true
                    late.append(entry.call)
                } else {
                    next = min(next ?? entry.call.deadline, entry.call.deadline)
                }
            }
            state.handles.values[owner].nextDeadline = next
            return late
        }
        for call in late { call.onReply(CallReply(code: .late)) }
    }

    /// Fails all calls of a closed handle and removes its watches, because the library will not call back any more.
    func close(_ handle: UInt) {
        let calls = self.state.withLock { state in
            let numbers = state.calls.filter { $0.value.call.handle == handle }.map(\.key).sorted()
            let calls = numbers.compactMap { state.calls.removeValue(forKey: $0) }
            for number in state.watches.filter({ $0.value.handle == handle }).map(\.key) {
                state.watches[number] = nil
            }
            state.handles[handle] = nil
            return calls
        }
        for entry in calls where !entry.isLate { entry.call.onReply(CallReply(code: .closing)) }
    }

    // MARK: - For the library

    /// Handles the completion of a call.
    func complete(_ number: UInt, with reply: CallReply, isAnswer: Bool = true) {
        let (entry, handler) = self.state.withLock { state -> (Entry?, (@Sendable (SessionEvent) -> Void)?) in
            guard let entry = state.calls.removeValue(forKey: number) else { return (nil, nil) }
            guard let owner = state.handles.index(forKey: entry.call.handle) else { return (entry, nil) }
            state.handles.values[owner].pending -= 1
            if isAnswer, reply.code.isAnswer { state.handles.values[owner].replies += 1 }
            let isTold = isAnswer && entry.call.reach != .server && reply.code.isAnswer
            return (entry, isTold ? state.handles.values[owner].handler : nil)
        }
        guard let entry else { return }
        if isAnswer, !reply.code.isKnown { ClientLog.shared.count(unknown: reply.code) }
        handler?(.answered(sentAt: entry.call.sentAt, isCommitted: entry.call.reach.isCommitted(reply.code)))
        if !entry.isLate { entry.call.onReply(reply) }
        if isAnswer { entry.call.onCompletion?(reply) }
    }

    /// Handles the event of a watch, which fires only once.
    func fire(_ number: UInt, isDeleted: Bool) {
        guard let watch = self.state.withLock({ $0.takeWatch(number) }) else {
            self.strays.add(1, ordering: .relaxed)
            return
        }
        watch.onEvent(isDeleted)
    }

    /// Handles a change of a handle's state.
    func changed(_ handle: UInt, to state: Int32) {
        self.state.withLock { $0.handles[handle]?.handler }?(.state(state))
    }
}
