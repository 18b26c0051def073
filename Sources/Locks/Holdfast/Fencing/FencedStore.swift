// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore

/// A resource that checks fencing tokens and thereby rejects writes of previous lock holders.
///
/// A lease can expire while its holder is stopped, swapped out or disconnected, and the holder can then resume and
/// write. Only the resource itself can reject this late write, by comparing fencing tokens. If all writes go through a
/// fenced store with the token of their grant, then no write of an earlier holder is accepted after a write of a later
/// holder. This does not depend on clocks or on the length of pauses.
///
/// A write is accepted if its token is at least as high as the highest one accepted so far, as in ``Fence``. A holder
/// can therefore write many times with one token. All tokens must come from the same lock store and the same resource,
/// because tokens of different locks cannot be compared.
///
/// A fenced store does not exclude *readers*, or writers that use no token. A previous holder can still write until a
/// later holder has written for the first time. To rule that out, start the work under the lock by writing back the
/// value that was read.
public protocol FencedStore<Value>: Sendable {
    /// The type of the value.
    associatedtype Value: Sendable

    /// Writes a value unless a higher token was accepted before.
    ///
    /// The check and the write are atomic.
    ///
    /// - Parameters:
    ///   - value: The new value.
    ///   - token: The fencing token of the writer's grant.
    /// - Throws: `LockError` with code `fenced` when a higher token was accepted before; the value is then unchanged.
    ///   After any other error, the value is either unchanged or written.
    func write(_ value: Value, fencedBy token: FencingToken) async throws

    /// Reads the value and the fencing token with which it was written.
    ///
    /// - Returns: The value and its token, or `nil` when nothing was written yet.
    /// - Throws: Errors of the storage.
    func read() async throws -> Fenced<Value>?
}

/// A value and the fencing token with which it was written.
public struct Fenced<Value> {
    /// The value.
    public var value: Value
    /// The fencing token of the write, which is the highest one accepted so far.
    public var token: FencingToken

    /// Creates a fenced value.
    public init(value: Value, token: FencingToken) {
        self.value = value
        self.token = token
    }
}

extension Fenced: Sendable where Value: Sendable {}
extension Fenced: Equatable where Value: Equatable {}
extension Fenced: Hashable where Value: Hashable {}
