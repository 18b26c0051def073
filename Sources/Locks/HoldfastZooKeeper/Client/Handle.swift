// SPDX-License-Identifier: Apache-2.0

import CZooKeeper
import HoldfastSystem
import Synchronization

/// A handle of the C library, which stands for one session; only this type uses the library's pointer.
///
/// Calls are sent under a lock, so that no call uses a closed handle, and calls that belong together are sent in
/// sequence. ``open(hosts:timeout:scheme:credentials:)`` and ``close()`` can block, because they resolve names or wait
/// for the server to close the session. Call them on a thread of this module, not on the cooperative thread pool.
final class Handle: Sendable {
    typealias Instant = ContinuousClock.Instant

    @safe private struct Pointer: @unchecked Sendable {
        // The library permits calls from any thread. This module uses the pointer only under the lock.
        let raw: OpaquePointer
    }

    private struct State: Sendable {
        var pointer: Pointer?
        var outbox = Outbox()
    }

    /// A call that the library did not accept and therefore never completes.
    struct FailedCall {
        let number: UInt
        let code: Int32
    }

    private let state = Mutex(State())
    let table = CallbackTable.shared
    private let usesCreatorACL: Bool
    /// The number of the handle in the callback table.
    let number: UInt

    /// Creates a handle without opening it.
    ///
    /// - Parameters:
    ///   - usesCreatorACL: Whether only the creator's user can access new nodes, instead of everybody.
    ///   - handler: The function that receives changes of state, on the library's thread.
    init(usesCreatorACL: Bool, _ handler: @escaping @Sendable (CallbackTable.SessionEvent) -> Void) {
        self.usesCreatorACL = usesCreatorACL
        self.number = CallbackTable.shared.addHandle(handler)
    }

    // MARK: - Opening and closing

    /// Starts to connect; the handler is called when the connection is established.
    ///
    /// - Parameters:
    ///   - hosts: The servers as `host:port`, separated by commas.
    ///   - timeout: The requested session timeout in milliseconds.
    ///   - scheme: The authentication scheme.
    ///   - credentials: The credentials for that scheme; `user:password` for `digest`.
    /// - Returns: `nil` on success, or the system's error number if names cannot be resolved or memory or threads are
    ///   exhausted.
    func open(hosts: String, timeout: Int32, scheme: String, credentials: String?) -> Int32? {
        // This can hold the lock for long, because the library resolves names here. Until there is a connection, no
        // other code waits for the lock. The handler can be called before this returns, and then waits for a moment.
        self.state.withLock { state in
            var used = [UInt8](repeating: 0, count: Int(HF_ZK_DESCRIPTORS))
            unsafe hf_zk_note_descriptors(&used)
            defer { unsafe hf_zk_close_new_pipes(used) }
            guard
                let raw = unsafe zookeeper_init2(
                    hosts,
                    sessionWatcher,
                    timeout,
                    nil,
                    context(self.number),
                    Int32(ZOO_NO_LOG_CLIENTENV),
                    logLine
                )
            else { return errno }
            state.pointer = unsafe Pointer(raw: raw)
            // By default, the library resolves the names whenever it checks its socket, which takes a third of its
            // processor time. With -1 it resolves them only when it connects.
            _ = unsafe zoo_set_servers_resolution_delay(raw, -1)
            if let credentials {
                // If the servers refuse the credentials, the state of the handle changes.
                _ = unsafe zoo_add_auth(raw, scheme, credentials, Int32(credentials.utf8.count), nil, nil)
            }
            return nil
        }
    }

    /// Closes the handle, and fails all pending calls.
    ///
    /// The function can block for about two seconds. Further calls have no effect.
    func close() {
        let pointer = self.state.withLock { state in
            defer { state.pointer = nil }
            // Changes that were not sent fail together with all other calls.
            state.outbox = Outbox()
            return state.pointer
        }
        if let pointer { _ = unsafe zookeeper_close(pointer.raw) }
        self.table.close(self.number)
    }

    /// The session's ID, which is a credential, and its timeout in milliseconds.
    var session: (id: Int64, timeout: Int32)? {
        self.state.withLock { state in
            guard let raw = unsafe state.pointer?.raw, let client = unsafe zoo_client_id(raw) else { return nil }
            return (unsafe client.pointee.client_id, unsafe zoo_recv_timeout(raw))
        }
    }

    /// The library's connection state, or `nil` if the handle is not open or is in use.
    ///
    /// The property never waits for the lock, because a timer reads it.
    var stateUnlessBusy: Int32? {
        self.state.withLockIfAvailable { state in unsafe (state.pointer?.raw).map { unsafe zoo_state($0) } } ?? nil
    }

    /// The library's connection state, or `nil` if the handle is not open.
    var connectionState: Int32? {
        self.state.withLock { state in unsafe (state.pointer?.raw).map { unsafe zoo_state($0) } }
    }

    /// Keeps programs that this process starts from inheriting the connection.
    func closeSocketOnExec() {
        self.state.withLock { state in
            if let raw = unsafe state.pointer?.raw { unsafe hf_zk_close_socket_on_exec(raw) }
        }
    }

    /// Ends the connection or the attempt to connect, so that the library takes the session to the next server.
    func leaveServer() {
        self.state.withLock { state in
            if let raw = unsafe state.pointer?.raw { unsafe hf_zk_shut_socket_down(raw) }
        }
    }

    // MARK: - Calls

    /// Returns whether to create a parent ahead of a new node below it.
    func shouldCreate(parent: String) -> Bool { self.state.withLock { $0.outbox.shouldCreate(parent: parent) } }

    /// Sends a call.
    ///
    /// - Parameters:
    ///   - call: The call. If many requests are pending, a delete is sent together with other changes.
    ///   - deadline: When the caller stops waiting.
    ///   - onReply: Called once, on the library's thread, or on the current thread if the call cannot be sent.
    func send(_ call: ServerCall, by deadline: Instant, onReply: @escaping @Sendable (CallReply) -> Void) {
        if case .delete(let path) = call { return self.delete(path, by: deadline, onReply: onReply) }
        if case .current(let call) = call { return self.sendCurrent(call, by: deadline, onReply: onReply) }
        let results: TransactionResults? =
            switch call {
            case .replace, .guarded: TransactionResults(count: 2)
            case .check: TransactionResults(count: 1)
            default: nil
            }
        let pending = CallbackTable.Call(
            handle: self.number,
            sentAt: .now,
            reach: call.reach,
            deadline: deadline,
            memory: results,
            onReply: onReply
        )
        guard let number = self.table.add(pending, isNew: call.isNew) else {
            return onReply(CallReply(code: .tooManyCalls))
        }
        unsafe self.withLibrary(orFail: [number]) { raw, outbox in
            // Queued changes are sent first, so that the servers receive all calls in the order of their creation.
            var failed = unsafe self.flush(&outbox, to: raw, isUrgent: true)
            Traffic.sent(call)
            let code = unsafe self.submit(call, to: raw, as: number, results: results)
            if code != ServerCode.ok.rawValue { failed.append(FailedCall(number: number, code: code)) }
            return failed
        }
    }

    /// Creates an ephemeral sequential node and then lists the children of its parent.
    ///
    /// This client sends no other change in between. If many requests are pending, the node is created together with
    /// other changes.
    ///
    /// - Parameters:
    ///   - node: The node.
    ///   - deadline: When the caller stops waiting.
    ///   - onReply: Called once, with the replies to both calls.
    func createAndList(
        _ node: QueueNode,
        by deadline: Instant,
        onReply: @escaping @Sendable (_ created: CallReply, _ list: CallReply) -> Void
    ) {
        let now = Instant.now
        // The library completes calls in order, so the first reply is set before the second one arrives.
        let created = FirstReply()
        let create = CallbackTable.Call(
            handle: self.number,
            sentAt: now,
            reach: .majorityIfApplied,
            deadline: deadline,
            onReply: { created.put($0) },
            onCompletion: { [self] reply in self.completed(reply, creatingBelow: node.parent) }
        )
        let list = CallbackTable.Call(
            handle: self.number,
            sentAt: now,
            reach: .server,
            deadline: deadline,
            onReply: { onReply(created.take(), $0) }
        )
        guard let numbers = self.table.add(create, and: list) else {
            return onReply(CallReply(code: .tooManyCalls), CallReply(code: .tooManyCalls))
        }
        self.post(
            Outbox.Change(
                number: numbers.first,
                path: node.path,
                kind: .create(data: node.data, parent: node.parent, list: numbers.second)
            )
        )
    }

    private func delete(_ path: String, by deadline: Instant, onReply: @escaping @Sendable (CallReply) -> Void) {
        let call = CallbackTable.Call(
            handle: self.number,
            sentAt: .now,
            reach: .majorityIfApplied,
            deadline: deadline,
            onReply: onReply,
            onCompletion: { [self] reply in self.completed(reply) }
        )
        guard let number = self.table.add(call) else { return onReply(CallReply(code: .tooManyCalls)) }
        self.post(Outbox.Change(number: number, path: path, kind: .delete))
    }

    /// Sends a `sync` to the leader, and the call directly after it.
    private func sendCurrent(
        _ call: ServerCall,
        by deadline: Instant,
        onReply: @escaping @Sendable (CallReply) -> Void
    ) {
        let synced = FirstReply()
        self.send(.sync(path: call.path), by: deadline) { synced.put($0) }
        self.send(call, by: deadline) { reply in
            let code = synced.take().code
            onReply(code == .ok || code == .noNode ? reply : CallReply(code: code))
        }
    }

    /// Registers a watch on a node before it is set.
    ///
    /// - Parameters:
    ///   - path: The path of the node.
    ///   - onEvent: Called at most once, with whether the node was deleted.
    /// - Returns: The number of the watch.
    func addWatch(on path: String, onEvent: @escaping @Sendable (_ isDeleted: Bool) -> Void) -> UInt {
        // The library keeps a watch until it fires, which may never happen, so a watch must be removed explicitly.
        self.table.addWatch(
            on: self.number,
            of: path,
            onRemoval: { [weak self] in self?.forget(watch: $0, on: path) },
            onEvent: onEvent
        )
    }

    /// Removes a watch from the library; the server keeps its own until the node changes or the session ends.
    private func forget(watch: UInt, on path: String) {
        self.state.withLock { state in
            guard let raw = unsafe state.pointer?.raw else { return }
            // The last argument removes the watch only locally, without a request to the server.
            _ = unsafe zoo_remove_watches(raw, path, ZWATCHTYPE_DATA, nodeWatcher, context(watch), 1)
        }
    }

    // MARK: - The library

    /// Runs a function with the library's handle under the lock.
    ///
    /// Calls that the library did not accept fail after the lock is released. If the handle is not open, all of them
    /// fail.
    func withLibrary(
        orFail calls: @autoclosure () -> [UInt] = [],
        _ work: (OpaquePointer, inout Outbox) -> [FailedCall]
    ) {
        let failed = self.state.withLock { state -> [FailedCall]? in
            guard let raw = unsafe state.pointer?.raw else { return nil }
            return unsafe work(raw, &state.outbox)
        }
        guard let failed else {
            for number in calls() { self.table.fail(number, with: .notConnected) }
            return
        }
        for call in failed { self.table.fail(call.number, with: ServerCode(rawValue: call.code)) }
    }

    var acl: UnsafePointer<ACL_vector>? {
        unsafe self.usesCreatorACL ? hf_zk_acl_creator() : hf_zk_acl_open()
    }

    /// Passes a call to the library.
    ///
    /// - Returns: The library's result code. Unless it is `ok`, the library will not complete the call.
    private func submit(
        _ call: ServerCall,
        to raw: OpaquePointer,
        as number: UInt,
        results: TransactionResults?
    ) -> Int32 {
        let context = unsafe context(number)
        switch call {
        case .create(let path, let data, let kind):
            return unsafe self.submitCreate(path, data: data, kind: kind, to: raw, as: number)
        case .children(let path):
            return unsafe zoo_aget_children2(raw, path, 0, childrenCompletion, context)
        case .read(let path, let watch):
            guard let watch, !self.table.isPolled(watch) else {
                return unsafe zoo_aget(raw, path, 0, dataCompletion, context)
            }
            let watchContext = unsafe HoldfastZooKeeper.context(watch)
            return unsafe zoo_awget(raw, path, nodeWatcher, watchContext, dataCompletion, context)
        case .write(let path, let data, let version):
            return unsafe data.withCharacters { bytes, count in
                unsafe zoo_aset(raw, path, bytes, count, version, statCompletion, context)
            }
        case .delete(let path): return unsafe zoo_adelete(raw, path, -1, voidCompletion, context)
        case .replace(let old, let version, let new, let data):
            guard let results else { return ServerCode.invalidState.rawValue }
            return unsafe data.withCharacters { bytes, count in
                unsafe new.withCString { new in
                    unsafe old.withCString { old in
                        var operations = unsafe [zoo_op_t(), zoo_op_t()]
                        unsafe zoo_create_op_init(&operations[0], new, bytes, count, self.acl, ZOO_EPHEMERAL, nil, 0)
                        unsafe zoo_delete_op_init(&operations[1], old, version)
                        return unsafe zoo_amulti(raw, 2, operations, results.pointer, voidCompletion, context)
                    }
                }
            }
        case .guarded(let path, let data, let version, let other):
            guard let results else { return ServerCode.invalidState.rawValue }
            return unsafe data.withCharacters { bytes, count in
                unsafe path.withCString { path in
                    unsafe other.withCString { other in
                        var steps = unsafe [zoo_op_t(), zoo_op_t()]
                        unsafe zoo_check_op_init(&steps[0], other, -1)
                        if let version {
                            unsafe zoo_set_op_init(&steps[1], path, bytes, count, version, nil)
                        } else {
                            unsafe zoo_create_op_init(&steps[1], path, bytes, count, self.acl, ZOO_PERSISTENT, nil, 0)
                        }
                        return unsafe zoo_amulti(raw, 2, steps, results.pointer, voidCompletion, context)
                    }
                }
            }
        case .check(let path):
            guard let results else { return ServerCode.invalidState.rawValue }
            return unsafe path.withCString { path in
                var step = unsafe zoo_op_t()
                unsafe zoo_check_op_init(&step, path, -1)
                return unsafe zoo_amulti(raw, 1, &step, results.pointer, voidCompletion, context)
            }
        case .sync(let path): return unsafe zoo_async(raw, path, stringCompletion, context)
        case .current: return ServerCode.invalidState.rawValue
        }
    }

    func submitCreate(
        _ path: String,
        data: [UInt8],
        kind: ServerCall.NodeKind,
        to raw: OpaquePointer,
        as number: UInt
    ) -> Int32 {
        let mode =
            switch kind {
            case .persistent: ZOO_PERSISTENT
            case .container: ZOO_CONTAINER
            case .ephemeral: ZOO_EPHEMERAL
            case .ephemeralSequential: ZOO_EPHEMERAL_SEQUENTIAL
            }
        return unsafe data.withCharacters { bytes, count in
            unsafe zoo_acreate2(raw, path, bytes, count, self.acl, mode, nodeCompletion, context(number))
        }
    }
}

/// The reply to the first of two calls that are sent together.
private final class FirstReply: Sendable {
    private let value = Mutex<CallReply?>(nil)

    func put(_ reply: CallReply) { self.value.withLock { $0 = reply } }

    /// Returns the reply, or the code ``ServerCode/late`` if the call was not sent.
    func take() -> CallReply { self.value.withLock { $0 } ?? CallReply(code: .late) }
}

/// The memory to which the library writes the results of a transaction until it completes the call.
@safe final class TransactionResults: @unchecked Sendable {
    // The library's thread writes to this memory. It is read only after the completion.
    let pointer: UnsafeMutablePointer<zoo_op_result_t>

    init(count: Int) {
        unsafe self.pointer = .allocate(capacity: count)
        unsafe self.pointer.initialize(repeating: zoo_op_result_t(), count: count)
    }

    deinit { unsafe self.pointer.deallocate() }
}

extension [UInt8] {
    /// Passes the bytes to a function in the form that the library expects.
    fileprivate func withCharacters(_ body: (UnsafePointer<CChar>?, Int32) -> Int32) -> Int32 {
        unsafe self.withUnsafeBytes { bytes in
            unsafe body(bytes.baseAddress?.assumingMemoryBound(to: CChar.self), Int32(bytes.count))
        }
    }
}
