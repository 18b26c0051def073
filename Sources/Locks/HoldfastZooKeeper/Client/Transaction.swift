// SPDX-License-Identifier: Apache-2.0

import CZooKeeper
import HoldfastSystem
import Synchronization

/// Several changes in one request, with the memory to which the client library writes their results.
///
/// The library does not return the ID of a transaction, which is the fencing token of the new nodes. Therefore a
/// transaction with new nodes contains three more changes: it creates a node, writes to it, for which the library
/// returns the ID, and deletes it. Other clients never see this node.
@safe final class Transaction: @unchecked Sendable {
    // The initializer writes the pointers before the object is shared, and the library's thread writes to the memory
    // until it completes the call. After that, the memory is only read.

    /// The result of a transaction.
    enum Outcome: Sendable {
        case done
        /// The servers refused the transaction, and each change was sent alone.
        case split
        case failed
    }

    let changes: [Outbox.Change]
    private let operations: UnsafeMutablePointer<zoo_op_t>
    private let results: UnsafeMutablePointer<zoo_op_result_t>
    private let stat: UnsafeMutablePointer<Stat>
    private let count: Int
    /// The allocated memory for all paths and data.
    private var memory: [UnsafeMutableRawPointer] = unsafe []
    private var paths: [UnsafeMutablePointer<CChar>?] = unsafe []
    private let outcome = Mutex<(value: Outcome?, early: [UInt: CallReply])>((nil, [:]))

    /// The name of the node that a transaction creates and deletes to find out its ID.
    private static let probe = "hf-transaction"
    /// The space for the sequence number, its sign and the terminating zero byte.
    private static let numberLength = 12

    init(_ changes: [Outbox.Change], acl: UnsafePointer<ACL_vector>?) {
        self.changes = changes
        let parent = changes.lazy.compactMap(\.parent).first
        self.count = changes.count + (parent == nil ? 0 : 3)
        unsafe self.operations = .allocate(capacity: self.count)
        unsafe self.operations.initialize(repeating: zoo_op_t(), count: self.count)
        unsafe self.results = .allocate(capacity: self.count)
        unsafe self.results.initialize(repeating: zoo_op_result_t(), count: self.count)
        unsafe self.stat = .allocate(capacity: 1)
        unsafe self.stat.initialize(to: Stat())
        for (index, change) in changes.enumerated() {
            let path = unsafe self.text(change.path)
            guard case .create(let data, _, _) = change.kind else {
                unsafe zoo_delete_op_init(self.operations + index, path, -1)
                unsafe self.paths.append(nil)
                continue
            }
            let length = change.path.utf8.count + Self.numberLength
            let made = unsafe self.buffer(length).bindMemory(to: CChar.self, capacity: length)
            unsafe self.paths.append(made)
            let mode = ZOO_EPHEMERAL_SEQUENTIAL
            let bytes = unsafe self.bytes(data)
            unsafe zoo_create_op_init(
                self.operations + index,
                path,
                bytes,
                Int32(data.count),
                acl,
                mode,
                made,
                Int32(length)
            )
        }
        guard let parent else { return }
        let probe = unsafe self.text("\(parent)/\(Self.probe)")
        let next = unsafe self.operations + changes.count
        unsafe zoo_create_op_init(next, probe, nil, -1, acl, ZOO_EPHEMERAL, nil, 0)
        unsafe zoo_set_op_init(next + 1, probe, nil, -1, -1, self.stat)
        unsafe zoo_delete_op_init(next + 2, probe, -1)
    }

    deinit {
        for index in unsafe self.memory.indices { unsafe free(self.memory[index]) }
        unsafe self.operations.deallocate()
        unsafe self.results.deallocate()
        unsafe self.stat.deallocate()
    }

    private func buffer(_ length: Int) -> UnsafeMutableRawPointer {
        // Like Swift's own allocation, this ends the process if there is no memory.
        guard let pointer = unsafe calloc(1, max(1, length)) else { fatalError("out of memory") }
        unsafe self.memory.append(pointer)
        return unsafe pointer
    }

    private func text(_ text: String) -> UnsafePointer<CChar> {
        let bytes = unsafe self.bytes(Array(text.utf8) + [0])
        return unsafe bytes
    }

    private func bytes(_ bytes: [UInt8]) -> UnsafePointer<CChar> {
        let pointer = unsafe self.buffer(bytes.count)
        unsafe bytes.withUnsafeBytes { source in
            if let base = source.baseAddress { unsafe pointer.copyMemory(from: base, byteCount: source.count) }
        }
        return unsafe UnsafePointer(pointer.bindMemory(to: CChar.self, capacity: max(1, bytes.count)))
    }

    /// Sends the transaction.
    func submit(to raw: OpaquePointer, context: UnsafeMutableRawPointer?) -> Int32 {
        unsafe zoo_amulti(raw, Int32(self.count), self.operations, self.results, voidCompletion, context)
    }

    /// Returns the reply to one change of a successful transaction.
    func reply(at index: Int) -> CallReply {
        guard let path = unsafe self.paths[index] else { return CallReply(code: .ok) }
        let stat = unsafe self.stat.pointee
        return CallReply(
            code: .ok,
            path: unsafe String(cString: path),
            stat: NodeStat(
                created: stat.mzxid,
                modified: stat.mzxid,
                createdAt: stat.mtime,
                session: stat.ephemeralOwner,
                version: 0,
                children: 0
            )
        )
    }

    // MARK: - Its lists

    /// Records the result of the transaction.
    ///
    /// - Returns: The replies to lists that arrived earlier, by call number.
    func end(_ outcome: Outcome) -> [UInt: CallReply] {
        self.outcome.withLock { state in
            state.value = outcome
            defer { state.early = [:] }
            return state.early
        }
    }

    /// Handles the reply to a list.
    ///
    /// - Returns: Whether to pass the reply to the caller now.
    func takesList(_ reply: CallReply, for number: UInt) -> Bool {
        self.outcome.withLock { state in
            switch state.value {
            case .done, .failed: return true
            // The list is requested again when the change is sent alone.
            case .split: return false
            case nil:
                state.early[number] = reply
                return false
            }
        }
    }
}
