// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import Synchronization

/// A fenced value in the memory of this process.
///
/// Use it in tests, and as an example for fenced stores of your own: the check and the write happen under the same
/// mutex.
public final class InMemoryFencedStore<Value: Sendable>: FencedStore {
    private struct State {
        var fence = Fence()
        var value: Value?
    }

    private let state = Mutex(State())

    /// Creates an empty store.
    public init() {}

    /// Writes a value unless a higher token was accepted before.
    ///
    /// - Parameters:
    ///   - value: The new value.
    ///   - token: The fencing token of the writer's grant.
    /// - Throws: `LockError` with code `fenced` when a higher token was accepted before; the value is then unchanged.
    public func write(_ value: Value, fencedBy token: FencingToken) async throws {
        try self.state.withLock { state in
            try state.fence.admit(token)
            state.value = value
        }
    }

    /// Reads the value and its fencing token.
    ///
    /// - Returns: The value and its token, or `nil` when nothing was written yet.
    public func read() async throws -> Fenced<Value>? {
        self.state.withLock { state in state.value.map { Fenced(value: $0, token: state.fence.highest) } }
    }

    /// Reads the value, and rejects reads and writes with lower tokens from then on.
    ///
    /// - Parameter token: The fencing token of the reader's grant.
    /// - Returns: The value, or `nil` when nothing was written yet.
    /// - Throws: `LockError` with code `fenced` when a higher token was accepted before.
    public func read(fencedBy token: FencingToken) async throws -> Value? {
        try self.state.withLock { state in
            try state.fence.admitRead(token)
            return state.value
        }
    }
}
