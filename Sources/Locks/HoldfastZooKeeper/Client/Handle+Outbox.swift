// SPDX-License-Identifier: Apache-2.0

import CZooKeeper

/// Sending changes, either alone or several in one transaction.
///
/// The callback table contains each change by its number. If the change is sent alone, the library completes that
/// number. A transaction has a number of its own, and then completes those of its changes. A change is not sent if its
/// deadline has passed while it was queued.
extension Handle {
    /// The deadline of calls without a waiting caller, which the library completes in any case.
    private static var never: Instant { .now.advanced(by: .seconds(1_000_000_000)) }

    /// Sends a change, or queues it to be sent with others.
    func post(_ change: Outbox.Change) {
        unsafe self.withLibrary(orFail: change.calls) { raw, outbox in
            guard outbox.admits() else {
                outbox.add(change)
                return unsafe self.flush(&outbox, to: raw, isUrgent: false)
            }
            return unsafe self.submit(change, to: raw, outbox: &outbox)
        }
    }

    /// Sends all queued changes that can be sent now.
    ///
    /// - Returns: The calls that the library did not accept.
    func flush(_ outbox: inout Outbox, to raw: OpaquePointer, isUrgent: Bool) -> [FailedCall] {
        var failed: [FailedCall] = []
        while let submission = outbox.next(isUrgent: isUrgent) {
            switch submission {
            case .alone(let change): failed += unsafe self.submit(ifWanted: change, to: raw, outbox: &outbox)
            case .together(let changes):
                let wanted = changes.filter(self.isWanted)
                if wanted.count > 1 {
                    failed += unsafe self.submit(Transaction(wanted, acl: self.acl), to: raw)
                } else if let change = wanted.first {
                    failed += unsafe self.submit(change, to: raw, outbox: &outbox)
                } else {
                    outbox.completed()
                }
            }
        }
        return failed
    }

    /// Returns whether the caller of a change still waits; if not, the change fails.
    private func isWanted(_ change: Outbox.Change) -> Bool {
        guard !self.table.isAwaited(change.number) else { return true }
        for number in change.calls { self.table.fail(number, with: .late) }
        return false
    }

    // MARK: - Alone

    private func submit(
        ifWanted change: Outbox.Change,
        to raw: OpaquePointer,
        outbox: inout Outbox
    ) -> [FailedCall] {
        guard self.isWanted(change) else {
            outbox.completed()
            return []
        }
        return unsafe self.submit(change, to: raw, outbox: &outbox)
    }

    private func submit(_ change: Outbox.Change, to raw: OpaquePointer, outbox: inout Outbox) -> [FailedCall] {
        Traffic.sent(change)
        let ok = ServerCode.ok.rawValue
        let code =
            switch change.kind {
            case .delete: unsafe zoo_adelete(raw, change.path, -1, voidCompletion, context(change.number))
            case .create(let data, _, _):
                unsafe self.submitCreate(
                    change.path,
                    data: data,
                    kind: .ephemeralSequential,
                    to: raw,
                    as: change.number
                )
            }
        guard code == ok else {
            // The library does not complete a call that it did not accept.
            outbox.completed()
            return change.calls.map { FailedCall(number: $0, code: code) }
        }
        guard case .create(_, let parent, let list) = change.kind else { return [] }
        let listed = unsafe zoo_aget_children2(raw, parent, 0, childrenCompletion, context(list))
        return listed == ok ? [] : [FailedCall(number: list, code: listed)]
    }

    /// Handles the completion of a request, and sends queued changes.
    ///
    /// - Parameters:
    ///   - reply: The reply.
    ///   - parent: The parent of the new node, if the request created one.
    func completed(_ reply: CallReply, creatingBelow parent: String? = nil) {
        unsafe self.withLibrary { raw, outbox in
            outbox.completed(reply.code == .ok ? parent : nil)
            return unsafe self.flush(&outbox, to: raw, isUrgent: false)
        }
    }

    // MARK: - Together

    private func submit(_ transaction: Transaction, to raw: OpaquePointer) -> [FailedCall] {
        let number = self.enter(reach: .majority) { [self] in self.completed(transaction, with: $0) }
        Traffic.sent(together: transaction.changes)
        let code = unsafe transaction.submit(to: raw, context: context(number))
        guard code == ServerCode.ok.rawValue else {
            return (transaction.changes.flatMap(\.calls) + [number]).map { FailedCall(number: $0, code: code) }
        }
        var failed: [FailedCall] = []
        for change in transaction.changes {
            guard case .create(_, let parent, let list) = change.kind else { continue }
            let number = self.enter(reach: .server) { [self] reply in
                guard transaction.takesList(reply, for: list) else { return }
                self.table.complete(list, with: reply, isAnswer: false)
            }
            let code = unsafe zoo_aget_children2(raw, parent, 0, childrenCompletion, context(number))
            if code != ServerCode.ok.rawValue { failed.append(FailedCall(number: number, code: code)) }
        }
        return failed
    }

    /// Registers a call that is sent on behalf of changes that are registered already.
    private func enter(reach: CallReach, onReply: @escaping @Sendable (CallReply) -> Void) -> UInt {
        self.table.enter(
            CallbackTable.Call(
                handle: self.number,
                sentAt: .now,
                reach: reach,
                deadline: Self.never,
                onReply: onReply
            )
        )
    }

    private func completed(_ transaction: Transaction, with reply: CallReply) {
        guard reply.code != .ok, reply.code.isAnswer || reply.code.hadNoEffect else {
            let lists = transaction.end(reply.code == .ok ? .done : .failed)
            for (index, change) in transaction.changes.enumerated() {
                let own = reply.code == .ok ? transaction.reply(at: index) : CallReply(code: reply.code)
                self.table.complete(change.number, with: own, isAnswer: false)
            }
            for (number, reply) in lists { self.table.complete(number, with: reply, isAnswer: false) }
            return self.completed(reply)
        }
        // The servers refuse a transaction as a whole, so the changes are sent again one by one.
        _ = transaction.end(.split)
        unsafe self.withLibrary(orFail: transaction.changes.flatMap(\.calls)) { raw, outbox in
            outbox.split(transaction.changes)
            var failed: [FailedCall] = []
            for change in transaction.changes {
                failed += unsafe self.submit(ifWanted: change, to: raw, outbox: &outbox)
            }
            return failed + (unsafe self.flush(&outbox, to: raw, isUrgent: false))
        }
    }
}
