// SPDX-License-Identifier: Apache-2.0
import Dispatch

/// Eight blocking connections of a C library, each on a queue of its own.
actor ConnectionPool<Handle: SendableMetatype> {
    /// Only the queue uses the handle.
    private struct Connection: @unchecked Sendable {
        let handle: Handle
        let queue = DispatchQueue(label: "connection")
    }

    private var idle: [Connection]
    private var waiters: [CheckedContinuation<Connection, Never>] = []

    init(connect: () -> Handle) {
        self.idle = (0..<8).map { _ in Connection(handle: connect()) }
    }

    nonisolated func withConnection<Result: Sendable>(_ work: @escaping @Sendable (Handle) -> Result) async -> Result {
        let connection = await self.take()
        let result = await withCheckedContinuation { caller in
            connection.queue.async { caller.resume(returning: work(connection.handle)) }
        }
        await self.giveBack(connection)
        return result
    }

    private func take() async -> Connection {
        if let connection = self.idle.popLast() {
            return connection
        }
        return await withCheckedContinuation { self.waiters.append($0) }
    }

    private func giveBack(_ connection: Connection) {
        if self.waiters.isEmpty {
            self.idle.append(connection)
        } else {
            self.waiters.removeFirst().resume(returning: connection)
        }
    }
}
