// SPDX-License-Identifier: Apache-2.0

/// An event of a worker, which is one line of the log of all workers.
package struct DemoEvent: Sendable, Hashable {
    /// A kind of event.
    package enum Kind: String, Sendable, Hashable {
        /// The worker holds the lock and begins a rebuild. The value is the end of the lease, in nanoseconds since
        /// boot.
        case begin
        /// The cache accepted the rebuild.
        case wrote
        /// The cache rejected the rebuild, because it has seen a newer token.
        case refused
        /// The work under the lock has ended.
        case leave
        /// The lock was released or lost. The value is the last known end of its lease, in nanoseconds since boot.
        case ended
        /// The value is the number of requests that the worker has served so far.
        case requests
    }

    /// The time in nanoseconds since boot.
    package let time: Int64
    /// The number of the worker.
    package let worker: Int
    /// The kind of event.
    package let kind: Kind
    /// The fencing token of the lock; 0 for ``Kind/requests``.
    package let token: UInt64
    /// The number of the rebuild.
    package let generation: Int64
    /// The value, which depends on the kind.
    package let value: Int64

    /// Makes an event.
    package init(time: Int64, worker: Int, kind: Kind, token: UInt64 = 0, generation: Int64 = 0, value: Int64 = 0) {
        self.time = time
        self.worker = worker
        self.kind = kind
        self.token = token
        self.generation = generation
        self.value = value
    }

    /// The event as a line, without a line break.
    package var line: String {
        "\(self.time) \(self.worker) \(self.kind.rawValue) \(self.token) \(self.generation) \(self.value)"
    }

    /// Reads what ``line`` gives.
    package init?(line: some StringProtocol) {
        let fields = line.split(separator: " ")
        guard fields.count == 6, let time = Int64(fields[0]), let worker = Int(fields[1]),
            let kind = Kind(rawValue: String(fields[2])), let token = UInt64(fields[3]),
            let generation = Int64(fields[4]), let value = Int64(fields[5])
        else { return nil }
        self.init(time: time, worker: worker, kind: kind, token: token, generation: generation, value: value)
    }
}
