// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastSystem

/// A part that is read once for all viewers, and for a fifth of the time at most.
package struct WatchedPart<Value: Sendable>: Sendable {
    private let shared: SharedRead<Value>
    private let read: @Sendable () async throws -> Value

    /// Creates a part, with the time between two reads, which can depend on what was read.
    package init(
        every interval: @escaping @Sendable (Value?) -> Duration,
        read: @escaping @Sendable () async throws -> Value
    ) {
        self.read = read
        self.shared = SharedRead { reading, earlier in
            // One slow read may have waited for an outage.
            guard reading.value != nil, let earlier, earlier.value != nil else { return interval(reading.value) }
            return max(interval(reading.value), min(reading.duration, earlier.duration) * 4)
        }
    }

    /// The time since the last read began.
    package var age: Duration { self.shared.last?.start.duration(to: .now) ?? .zero }

    /// The last read, with its age.
    package var last: Observed<Value> {
        switch self.shared.last?.result {
        case nil: .pending
        case .failure(let error): Observed(error)
        case .success(let value): .seen(value, Coverage(.complete, age: self.age))
        }
    }

    /// Returns the part, at most one interval old unless it is slow to read.
    package func latest() async throws -> Value {
        try await self.shared.value(meanwhile: { _ in true }, read: self.read)
    }
}
