// SPDX-License-Identifier: Apache-2.0

extension ResourceStatus {
    /// The number of waiting requests, including those that wait inside their processes behind the ``waiters``.
    public var waiterCount: Int {
        Dictionary(grouping: self.waiters, by: \.owner?.process).values.reduce(0) { sum, listed in
            sum + max(listed.count, listed.compactMap(\.waitersInProcess).max() ?? 0)
        }
    }

    /// How long the oldest of the ``waiters`` has waited.
    package var longestWait: Duration? { self.waiters.compactMap(\.waitingFor).max() }
}

extension LockRequest {
    /// ``holding``, followed by ``waitersInProcess`` as `+N`, for tables that have no column for it.
    ///
    /// To earlier versions, that is the reference of a grant that nobody has.
    package var holdingAndCount: [String] { self.holding + (self.waitersInProcess.map { ["+\($0)"] } ?? []) }
}

extension Waiter {
    /// Returns the waiter with a number for ``waitersInProcess``, unless no process could have sent that.
    package func standing(for count: Int?) -> Waiter {
        var waiter = self
        waiter.waitersInProcess = count.flatMap { (1...Int(UInt16.max)).contains($0) ? $0 : nil }
        return waiter
    }

    /// Returns a waiter whose ``holding`` was stored as `LockRequest.holdingAndCount`, with the two parts separated.
    package func separatingCount() -> Waiter {
        guard self.holding.last?.hasPrefix("+") == true else { return self }
        var waiter = self
        let count = Int(waiter.holding.removeLast())
        return waiter.standing(for: count)
    }
}
